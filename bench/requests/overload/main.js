/**
 * Offers three nodes twice and ten times the writes that they can take, by the SDK, Redis and HTTP,
 * and measures what a stall costs.
 *
 *   npm run bench -- overload [--only sdk,redis,pipelines,http,stall] [--seconds 8] [--share 0.08]
 *     [--checkout DIR] [--directory DIR] [--out FILE] [--json] [--small]
 *
 * `--checkout` takes nodes and SDK from another version that was built.
 */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../../common/machine')
const { writeResults } = require('../../common/write-results')
const { DOORS } = require('./doors')
const { closedLoop, openLoop, quantile } = require('./loops')
const { render } = require('./report')
const { measureStall } = require('./stall')
const { throttle } = require('./throttle')
const cassio = require('../../peers/cassio')
const { killAll } = require('../../peers/launch')

const NODES = 3
const TIMES = [2, 10]
/** The maximum is the best rate of these numbers of callers that wait for their answers. */
const CALLERS = [120, 600]
/** The usual load, before and after the overload, as a share of the maximum. */
const USUAL_SHARE = 0.1
/** A call is normal if it takes at most this many times the p99 of the usual load. */
const NORMAL_FACTOR = 3

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: [...Object.keys(DOORS), 'stall'].join() },
    seconds: { type: 'string', default: '8' },
    share: { type: 'string', default: '0.08' },
    checkout: { type: 'string', default: resolve(__dirname, '../../..') },
    directory: { type: 'string', default: tmpdir() },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
    small: { type: 'boolean', default: false },
  },
})
const checkout = resolve(flags.checkout)
const size = flags.small
  ? { loadMs: 300, stepMs: 150, afterMs: 200, share: 0.3, times: [2], stallWrites: 100 }
  : {
      ...{ loadMs: 1_000 * Number(flags.seconds), stepMs: 2_000, afterMs: 3_000 },
      ...{ share: Number(flags.share), times: TIMES, stallWrites: 2_000 },
    }

async function main() {
  const names = flags.only.split(',')
  const unknown = names.filter((name) => name !== 'stall' && !(name in DOORS))
  if (unknown.length > 0) throw new Error(`--only does not know ${unknown.join(', ')}`)
  if (!(size.share > 0 && size.share <= 1)) throw new Error('--share must be above 0, at most 1')
  const results = { machine: describeMachine(flags.directory), size, loads: [] }
  results.isOtherCheckout = checkout !== resolve(__dirname, '../../..')
  for (const name of names) {
    await withNodes(async (nodes) => {
      if (name === 'stall') results.stall = await measureStall(nodes, checkout, size.stallWrites)
      else results.loads.push(...(await measureDoor(name, nodes)))
    })
  }
  const json = `${JSON.stringify(results, null, 2)}\n`
  if (flags.out !== undefined) writeResults(resolve(flags.out), render(results), json)
  process.stdout.write(flags.json ? json : render(results))
}

async function measureDoor(name, { addresses, pids }) {
  const door = await DOORS[name](addresses, checkout)
  let release = async () => {}
  try {
    await warmUp(door, pids)
    release = throttle(pids, size.share)
    const maximum = await maximumOf(door)
    const usual = await openLoop(door, USUAL_SHARE * maximum, size.stepMs).settled()
    const normalMs = NORMAL_FACTOR * quantile(usual.okMs, 0.99)
    const loads = []
    for (const times of size.times) {
      const figures = await measureLoad(door, times * maximum, maximum, normalMs)
      loads.push({ door: name, connections: door.connections, times, ...figures })
      console.error(`${name}, ${times} times: ${Math.round(figures.donePerSecond)}/s done`)
    }
    // The nodes may have become faster meanwhile, which must not flatter them.
    const best = Math.max(maximum, await maximumOf(door))
    return loads.map((load) => ({ ...load, maximum: best }))
  } finally {
    await release()
    await door.close()
  }
}

/**
 * Lets V8 compile the paths of usual work and of overload. A throttled node would spend most of a
 * measurement on that.
 */
async function warmUp(door, pids) {
  const throttled = async (share, run) => {
    const release = throttle(pids, share)
    return run().finally(release)
  }
  await closedLoop(door, CALLERS[0], 2 * size.stepMs)
  const maximum = await throttled(size.share, () => closedLoop(door, CALLERS[1], size.stepMs))
  await door.fit(maximum)
  const overload = () => openLoop(door, size.times.at(-1) * maximum, 2 * size.stepMs).settled()
  await throttled(3 * size.share, overload)
  await closedLoop(door, CALLERS[1], size.stepMs)
}

async function maximumOf(door) {
  let maximum = 0
  for (const callers of CALLERS) {
    maximum = Math.max(maximum, await closedLoop(door, callers, size.stepMs))
  }
  return maximum
}

async function measureLoad(door, perSecond, maximum, normalMs) {
  const before = performance.eventLoopUtilization()
  const overload = openLoop(door, perSecond, size.loadMs)
  await overload.offered
  const generatorShare = performance.eventLoopUtilization(before).utilization
  const after = await openLoop(door, USUAL_SHARE * maximum, size.afterMs, normalMs).settled()
  const { calls, tookMs, okInTime, okMs, refusedMs, failed } = await overload.settled()
  const isNormal = after.lastAbnormalMs < 0.9 * size.afterMs
  return {
    offeredPerSecond: (1_000 * calls) / tookMs,
    donePerSecond: (1_000 * okInTime) / tookMs,
    generatorShare,
    ok: okMs.length,
    okP50Ms: quantile(okMs, 0.5),
    okP99Ms: quantile(okMs, 0.99),
    refused: refusedMs.length,
    refusedP50Ms: quantile(refusedMs, 0.5),
    refusedP99Ms: quantile(refusedMs, 0.99),
    failed,
    normalAfterMs: isNormal ? after.lastAbnormalMs : null,
  }
}

async function withNodes(run) {
  const directory = mkdtempSync(join(flags.directory, 'cassio-overload-'))
  try {
    const running = await cassio.start({ nodes: NODES, directory, checkout })
    try {
      await run(running)
    } finally {
      await running.stop()
    }
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

// Nodes that are stopped at this moment would stay so.
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => {
    killAll()
    process.exit(1)
  })
}

main().catch((error) => {
  killAll()
  console.error(error)
  process.exit(1)
})
