/** One run: the fill, the drain with its kill, and the check. */
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { performance } = require('node:perf_hooks')
const { setTimeout: sleep } = require('node:timers/promises')
const Redis = require('ioredis')
const { whole } = require('../../common/markdown')
const { stop } = require('../../common/processes')
const { launch, logTail } = require('../../peers/launch')
const { connectionTo } = require('../queues/bullmq')
const { Ledger } = require('./ledger')
const { Servers } = require('./servers')

const TICK_MS = 100
const PROGRESS_MS = 10_000
/** Shares of the drain. */
const KILL_AT = 0.1
const START_AGAIN_AT = 0.3
/** BullMQ takes up to a minute to give a stalled job to a worker again. */
const IDLE_SECONDS_MAX = 75
const WORKERS_END_MS_MAX = 40_000
/** Includes the time that the killed node needs to start. */
const ANSWER_MS_MAX = 180_000
const PAGE_JOBS = 1_000

const nowSeconds = () => performance.now() / 1_000

/**
 * @param library One of the modules beside this one. Its jobs are numbered from 0.
 * @returns the figures of the run
 */
async function runBacklog(library, server, settings) {
  const servers = new Servers(server)
  const [address] = server.addresses
  const filled = await fill(library, address, settings.jobs, servers)

  const ledger = new Ledger(join(server.directory, 'done'), settings.jobs)
  const workers = Array.from({ length: settings.workers }, (_, i) => {
    const words = library.worker({ address, concurrency: settings.concurrency, index: i })
    const env = { BACKLOG_ADDRESS: address, BACKLOG_LEDGER: ledger.path }
    return launch(`worker-${i}`, words[0], words.slice(1), { directory: server.directory, env })
  })
  const victim = settings.kill === 'connected' ? 0 : 2
  const drained = await drain({ ...settings, servers, victim, workers, ledger })
  const cpuSeconds = servers.cpuSeconds() - filled.cpuSeconds
  await stopWorkers(workers)
  ledger.read()

  // Through the node that was killed, where that takes clients.
  const waiting = await withClient(server.addresses[victim] ?? address, (client) =>
    waitingJobs(library, client),
  )
  const workerLog = workers.flatMap(
    ({ logPath }) => readFileSync(logPath, 'utf8').match(/.+/g) ?? [],
  )
  for (const line of [...new Set(workerLog)].slice(0, 10)) console.error(`worker: ${line}`)
  return {
    ...ledger.check(waiting),
    fill: filled,
    drain: { ...drained, cpuSeconds, diskBytes: servers.diskBytes() },
    peakMemoryBytes: servers.peakMemoryBytes(),
    workerLogLines: workerLog.length,
  }
}

async function withClient(address, use) {
  const client = new Redis({ ...connectionTo(address), commandTimeout: ANSWER_MS_MAX })
  // It connects again by itself, and a command that fails is rejected.
  client.on('error', () => {})
  try {
    return await use(client)
  } finally {
    client.disconnect()
  }
}

function fill(library, address, jobs, servers) {
  return withClient(address, async (client) => {
    const count = () => client.llen(library.lists[0])
    const show = async () => console.error(`fill: ${await count().then(whole, String)} jobs wait`)
    const timer = setInterval(show, PROGRESS_MS)
    const from = nowSeconds()
    await library.fill({ address, client, jobs }).finally(() => clearInterval(timer))
    const seconds = nowSeconds() - from
    const waiting = await count()
    if (waiting !== jobs) throw new Error(`${jobs} jobs were added, but ${waiting} wait`)
    console.error(`fill: ${whole(jobs)} jobs in ${whole(seconds)} s`)
    return { seconds, cpuSeconds: servers.cpuSeconds(), diskBytes: servers.diskBytes() }
  })
}

/** Times count from the first job that was done, so the start of the workers is left out. */
async function drain({ jobs, seconds = Infinity, downSeconds, servers, victim, workers, ledger }) {
  const launched = nowSeconds()
  while (ledger.read() === 0) {
    assertRunning([...workers, ...servers.running()])
    if (nowSeconds() - launched > IDLE_SECONDS_MAX) {
      throw new Error(`the workers do no job:\n${logTail(workers[0])}`)
    }
    await sleep(TICK_MS)
  }

  const from = nowSeconds()
  const times = { seconds: 0, longestPauseSeconds: 0 }
  let shown = { at: 0, done: 0 }
  for (;;) {
    await sleep(TICK_MS)
    assertRunning([...workers, ...servers.running()])
    const at = nowSeconds() - from
    if (ledger.read() > 0) {
      times.longestPauseSeconds = Math.max(times.longestPauseSeconds, at - times.seconds)
      times.seconds = at
    }
    const { done } = ledger
    const share = Math.max(done / jobs, at / seconds)
    const say = (text) => console.error(`drain, ${whole(at)} s: ${whole(done)} done, ${text}`)
    if (times.killedAt === undefined) {
      if (share >= KILL_AT) {
        await servers.kill(victim)
        times.killedAt = at
        say('a node is killed')
      }
    } else if (times.startedAgainAt === undefined) {
      if (share >= START_AGAIN_AT || at - times.killedAt >= downSeconds) {
        servers.startAgain(victim)
        times.startedAgainAt = at
        say('the node starts again')
      }
    } else if (done === jobs) return times
    else if (at >= seconds) return { ...times, seconds: at }
    const idleSince = Math.max(times.seconds, times.startedAgainAt ?? 0)
    if (!servers.oneIsDown && at - idleSince > IDLE_SECONDS_MAX) return times
    if (at - shown.at >= PROGRESS_MS / 1_000) {
      say(`${whole((done - shown.done) / (at - shown.at))}/s`)
      shown = { at, done }
    }
  }
}

function assertRunning(children) {
  const ended = children.find(({ exitCode, signalCode }) => (exitCode ?? signalCode) !== null)
  if (ended !== undefined) throw new Error(`${ended.logPath} has ended:\n${logTail(ended)}`)
}

/** They finish their jobs, and put back those that they have fetched in advance. */
async function stopWorkers(workers) {
  const kill = () => Promise.all(workers.map((worker) => stop(worker, 'SIGKILL')))
  const timer = setTimeout(kill, WORKERS_END_MS_MAX)
  await Promise.all(workers.map((worker) => stop(worker)))
  clearTimeout(timer)
}

/** @returns the numbers of the jobs that a later worker would get */
async function waitingJobs(library, client) {
  const numbers = (await library.reserved?.(client)) ?? []
  for (const list of library.lists) {
    const length = await client.llen(list)
    if (length > 0) console.error(`check: reading ${whole(length)} jobs in ${list}`)
    for (let from = 0; from < length; from += PAGE_JOBS) {
      const page = await client.lrange(list, from, from + PAGE_JOBS - 1)
      numbers.push(...page.map(library.numberOf))
    }
  }
  return numbers
}

module.exports = { runBacklog }
