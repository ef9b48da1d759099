/**
 * What `--cores` gains. Three machines run on loopback addresses, with three replicas and synced
 * writes. Each lane gets the same number of keys and of calls in flight. It needs Linux.
 *
 *   npm run bench -- cores [--cores 1,2,4,8] [--only REGEX] [--scale 1] [--rounds 3] [--callers N]
 *     [--control] [--out bench/results/cores] [--json]
 *   npm run bench -- cores --cores 1,4 --share 0.05 --only SDK
 *
 * The measured gain compares rates. It needs a core for each lane and each caller process: about 32
 * for 8 lanes. On a smaller server, --share holds each lane to that share of a core.
 * The calculated gain compares the busiest event loop's time for a call. It holds if each lane has
 * a core, and neither disk nor network limits the rate. --scale multiplies the number of calls.
 * --control runs N separate clusters of one lane instead of N lanes. Their true gain is N, so it
 * shows how much the calculation loses when processes share cores.
 */
// @ts-check
const { availableParallelism, tmpdir } = require('node:os')
const { describeMachine } = require('../../common/machine')
const { number, spreadText, table } = require('../../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')
const { spreadOf } = require('../../common/spread')
const { throttle } = require('../../requests/overload/throttle')
const {
  MACHINES,
  untilCompiled,
  usageOf,
  withMachines,
  withSeparateClusters,
} = require('./machines')
const { CLIENTS, WORKS } = require('./works')

/** @type {Record<string, any>} */
const flags = readFlags({
  cores: { type: 'string', default: '1,2,4,8' },
  only: { type: 'string', default: '' },
  scale: { type: 'string', default: '1' },
  rounds: { type: 'string', default: '3' },
  control: { type: 'boolean' },
  share: { type: 'string', default: '1' },
  callers: { type: 'string', default: `${Math.ceil(availableParallelism() / 4)}` },
})
const share = Number(flags.share)
/** Each process compiles for itself, so each lane first gets the calls of this many rounds. */
const WARM_UP_ROUNDS = 3

/** @typedef {Record<'rate' | 'micros' | 'busiestMicros' | 'writes', number>} Round */
/** @typedef {{ work: string, cores: number, rounds: Round[] }} Result */

/** @param {number[]} values */
const sumOf = (values) => values.reduce((sum, value) => sum + value, 0)

/**
 * @param {import('./machines').Machines} machines
 * @param {string} work
 * @param {number} calls
 * @returns {Promise<Round>}
 */
async function measure({ pids, call }, work, calls) {
  const release = throttle(pids, share, { countsUsage: true })
  const [before, startMs] = [pids.map((pid) => ({ pid, ...usageOf(pid) })), performance.now()]
  await call(work, calls).finally(release)
  const rate = (1_000 * calls) / (performance.now() - startMs)
  const micros = before.map((old) => (usageOf(old.pid).micros - old.micros) / calls)
  const writes = sumOf(before.map((old) => usageOf(old.pid).writes - old.writes)) / calls
  return { rate, micros: sumOf(micros), busiestMicros: Math.max(...micros), writes }
}

/** @param {Result[]} results The results of one work. Gains refer to the first. */
function rowsOf(results) {
  /** @type {(result: Result | undefined, name: keyof Round) => { median: number }} */
  const spread = (result, name) => spreadOf(result?.rounds.map((round) => round[name]))
  return results.map((result) => {
    /** @param {keyof Round} name */
    const ratio = (name) => spread(result, name).median / spread(results[0], name).median
    return [
      ...[result.work, `${result.cores}`, spreadText(spread(result, 'rate'))],
      ...[number(ratio('rate')), spreadText(spread(result, 'micros'))],
      ...[spread(result, 'writes').median, 1 / ratio('busiestMicros')].map(number),
    ]
  })
}

async function main() {
  const machine = describeMachine(tmpdir())
  const counts = String(flags.cores).split(',').map(Number)
  const works = Object.entries(WORKS).filter(([name]) => new RegExp(flags.only).test(name))
  if (works.length === 0) fail(`--only matches none of: ${Object.keys(WORKS).join(', ')}`)
  const lanes = MACHINES * Math.max(...counts)
  if (share !== 1 && !(share > 0 && share * lanes <= 1)) {
    fail(`All lanes must fit on one core, so --share must be above 0 and at most 1/${lanes}.`)
  }
  const callers = Math.min(CLIENTS, Number(flags.callers))
  /** @type {Result[]} */
  const results = []
  for (const cores of counts) {
    const start = flags.control ? withSeparateClusters : withMachines
    await start({ cores, callers, repository: flags.repository }, async (machines) => {
      for (const [work, { callsPerLane }] of works) {
        console.error(`--cores ${cores}: ${work}`)
        const calls = callers * Math.ceil((callsPerLane * cores * flags.scale) / callers)
        for (let round = 0; round < WARM_UP_ROUNDS; round++) {
          await machines.call(work, calls)
          await untilCompiled(machines.pids)
        }
        // A throttled lane may run code that is still cold.
        if (share < 1) await measure(machines, work, 2 * calls)
        const rounds = []
        while (rounds.length < flags.rounds) rounds.push(await measure(machines, work, calls))
        results.push({ work, cores, rounds })
      }
    })
  }
  const head = ['work', 'lanes', 'calls/s', 'measured gain', 'µs', 'writes', 'calculated gain']
  const rows = works.flatMap(([name]) => rowsOf(results.filter(({ work }) => work === name)))
  const notes = [
    `Medians of ${flags.rounds} rounds. µs and writes (system calls) are those of all event loops for a call.`,
  ]
  if (flags.control) notes.push('Control: separate clusters of one lane stood in for the lanes.')
  if (share < 1) notes.push(`Each event loop was held to ${number(100 * share)} % of a core.`)
  else if (lanes + callers > availableParallelism()) {
    notes.push(
      `Up to ${lanes} lanes shared ${availableParallelism()} cores, which limits the rates.`,
    )
  }
  const parts = ['# Lanes on three machines', machineLine(machine), table(head, rows)]
  printReport(flags, `${[...parts, notes.join('\n')].join('\n\n')}\n`, { machine, share, results })
}

main().catch(fail)
