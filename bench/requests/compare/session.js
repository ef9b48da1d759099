/**
 * One system, started afresh for one round of one group, and the workloads that it is given. Each
 * gives rate, latencies, and what the servers and the network had to do for one operation.
 */
const { fork } = require('node:child_process')
const { readdirSync } = require('node:fs')
const { join } = require('node:path')
const { redisBenchmark } = require('./redis-benchmark')
const { cpuMicros, networkBytes, residentBytes } = require('./usage')
const { untilSteady } = require('../../common/steady')
const { warmUp } = require('../../common/warm-up')
const { pinned, respRequest } = require('../../peers/launch')

const DRIVER = join(__dirname, 'driver.js')
/**
 * Pipelines of this depth fill a system before anything is measured, and warm it up. Deeper ones of
 * large values come to more than a node of ours takes at once (`pendingBytesMax`).
 */
const FILL_DEPTH = 16
/** For each key, so that reads are as warm as writes when the clock runs. */
const WARMING_GETS = 3
/** Shares of the time that a run should last, from which on it counts. */
const LASTING_SHARE = 0.6
const WARMING_TURN_MS = 1_500
const WARMING_WINDOWS_MAX = 40
const OPERATIONS_STEP_MAX = 8
const TABLES_WATCHED_MS = 100
/** Of smaller values, bytes a second say nothing that calls a second do not. */
const LARGE_BYTES = 10 * 1_024

class Session {
  warmKinds = new Set()

  /**
   * @param running what the peer's `start` has returned
   * @param settings as `settings.js` makes them
   * @param report `(title, figures) => void`, for each workload that is measured
   * @param keyPrefix before the keys that the Node client uses
   */
  constructor({ running, directory, client, settings, report, keyPrefix = '' }) {
    Object.assign(this, { running, directory, clientName: client, settings, report, keyPrefix })
  }

  /** Another client of the same system, with a process and keys of its own; it ends with this one. */
  another() {
    const { running, directory, clientName: client, settings, report } = this
    const made = { running, directory, client, settings, report, keyPrefix: 'other ' }
    this.other = new Session(made)
    return this.other
  }

  /** Whether each call may say how many replicas must answer. */
  get hasLevels() {
    return ['cassio', 'cassandra'].includes(this.clientName)
  }

  /** Ten times as many sets as keys, so that gets find (all but one in 22,000 of) them; then gets. */
  async fillByRedisBenchmark(valueBytes) {
    const operations = 10 * this.settings.keys
    await this.benchmark({ command: 'set', depth: FILL_DEPTH, valueBytes, operations })
    const warming = WARMING_GETS * this.settings.keys
    await this.benchmark({ command: 'get', depth: FILL_DEPTH, valueBytes, operations: warming })
    // It does not look at answers itself; one that finds nothing would be quick.
    const port = Number(this.running.addresses[0].split(':')[1])
    const answer = await respRequest(port, 'GET', 'key:000000000001')
    if (!answer.startsWith(`$${valueBytes}\r\n`)) throw new Error(`a wrong answer: ${answer}`)
  }

  /**
   * `redis-benchmark` takes a number of requests, not a time: more, until it lasts long enough. The run after that
   * counts: programs that compile themselves while they work, and merges that earlier work has left, are then through.
   */
  async measureByRedisBenchmark(title, { command, depth, valueBytes }) {
    const { measureMs } = this.settings
    let operations = 100 * depth
    let isWarm = false
    for (;;) {
      const figures = await this.costed(() =>
        this.benchmark({ command, depth, valueBytes, operations }),
      )
      const ms = (operations / figures.rate) * 1_000
      if (isWarm) {
        this.report(title, figures)
        return
      }
      if (ms >= LASTING_SHARE * measureMs) {
        isWarm = true
        continue
      }
      // A short run says little about how many are needed, so that it is no more than a step.
      operations = Math.ceil(operations * Math.min(measureMs / ms, OPERATIONS_STEP_MAX))
    }
  }

  benchmark(task) {
    const [address] = this.running.addresses
    const { keys, loadCpus } = this.settings
    return redisBenchmark({ ...task, address, keys, cpus: loadCpus })
  }

  /** Starts the process with this system's client; the first time, and for other values, sets each key and gets them. */
  async connect({
    valueBytes = 100,
    consistency = 'QUORUM',
    keys = this.settings.keys,
    inFlight = this.settings.inFlight,
  } = {}) {
    const [command, args] = pinned(this.settings.loadCpus, process.execPath, [])
    this.driver = fork(DRIVER, [], {
      execPath: command,
      execArgv: args,
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    const { keyPrefix, clientName: name } = this
    const { addresses } = this.running
    const { checkout } = this.settings
    this.inFlight = inFlight
    await this.ask('connect', {
      name,
      addresses,
      consistency,
      checkout,
      keyPrefix,
      keys,
      valueBytes,
    })
    // A client that connects again finds what it needs.
    if (this.valueBytes === valueBytes) return
    await this.ask('fill', { inFlight })
    await this.ask('readAll', { inFlight, times: WARMING_GETS })
    this.valueBytes = valueBytes
  }

  /** As many calls as `inFlight` callers can make that each wait for their answer. */
  closedLoop(title, { reads, choice, ms = this.settings.measureMs }) {
    const { inFlight } = this
    const task = { reads, choice, inFlight, ms }
    // A mix needs only the code of its sets and gets.
    const isMix = reads > 0 && reads < 1
    return this.measureWarm(title, isMix ? undefined : `reads ${reads}`, 'closed', task)
  }

  /** `call` 'increment', 'lock' or 'transfer', on so many keys by so many callers. */
  atomic(title, { call, ofKeys, inFlight = this.inFlight }) {
    const task = { call, ofKeys, inFlight, ms: this.settings.measureMs }
    return this.measureWarm(title, `${call} ${ofKeys} ${inFlight}`, 'atomic', task)
  }

  /**
   * The first workload of each `kind` runs until its rate is steady, and reports how long that took.
   * With `mustShowWarmth`, every workload runs until its processor time has stopped falling.
   */
  async measureWarm(title, kind, type, task) {
    if (this.settings.mustShowWarmth) {
      const run = () => this.ask(type, task)
      const window = async () => (await this.costed(run)).cpuMicros
      const warmth = await warmUp(window, this.settings.small ? 1 : WARMING_WINDOWS_MAX)
      return this.measure(title, async () => ({ ...(await run()), warmth }))
    }
    const isCold = kind !== undefined && !this.warmKinds.has(kind) && !this.settings.small
    this.warmKinds.add(kind)
    const turn = () => this.ask(type, { ...task, ms: Math.min(task.ms, WARMING_TURN_MS) })
    const warmSeconds = isCold ? Math.round((await untilSteady(turn)) / 1_000) : undefined
    return this.measure(title, async () => ({ ...(await this.ask(type, task)), warmSeconds }))
  }

  /**
   * Calls at a fixed rate, whatever the answers do.
   * @param isShared another client has calls under way: what servers and network do is then not for these alone
   */
  openLoop(title, { reads, rate, ms = this.settings.measureMs, isShared = false }) {
    const run = () => this.ask('open', { reads, rate, ms })
    return this.measure(title, run, isShared)
  }

  async measure(title, run, isShared = false) {
    const { operations, ...figures } = isShared ? await run() : await this.costed(run)
    if (this.valueBytes >= LARGE_BYTES) figures.megabytes = (figures.rate * this.valueBytes) / 1e6
    this.report(title, figures)
    return figures
  }

  /** Runs a workload. @returns its figures, with what servers and network did for each operation */
  async costed(run) {
    const { pids } = this.running
    const before = { cpu: cpuMicros(pids), network: networkBytes() }
    const { operations, ...figures } = await run()
    const each = (now, then) => (now === undefined ? undefined : (now - then) / operations)
    return {
      ...figures,
      cpuMicros: each(cpuMicros(pids), before.cpu),
      networkBytes: each(networkBytes(), before.network),
      memoryMb: this.residentMb(),
    }
  }

  residentMb() {
    const bytes = residentBytes(this.running.pids)
    return bytes && bytes / 1e6
  }

  /**
   * Looks which of our tables are there; merges end by removing those that they have read.
   * @returns a function that ends this, and says how many have gone
   */
  watchTables() {
    const tables = () =>
      readdirSync(this.directory, { recursive: true }).filter((name) => name.endsWith('.table'))
    const seen = new Set(tables())
    const timer = setInterval(() => {
      for (const name of tables()) seen.add(name)
    }, TABLES_WATCHED_MS)
    return () => {
      clearInterval(timer)
      const left = new Set(tables())
      return [...seen].filter((name) => !left.has(name)).length
    }
  }

  ask(type, task = {}) {
    const { driver } = this
    return new Promise((resolve, reject) => {
      const onExit = (code, signal) => reject(new Error(`the client ended: ${signal ?? code}`))
      driver.once('exit', onExit)
      driver.once('message', ({ result, error }) => {
        driver.off('exit', onExit)
        if (error === undefined) resolve(result)
        else reject(new Error(error))
      })
      driver.send({ type, ...task })
    })
  }

  async disconnect() {
    if (this.driver === undefined) return
    await this.ask('close')
    await this.end()
  }

  /** Ends the client's process, whatever it is doing. */
  async end() {
    await this.other?.end()
    const { driver } = this
    this.driver = undefined
    if (driver === undefined || driver.exitCode !== null || driver.signalCode !== null) return
    const ended = new Promise((resolve) => driver.once('exit', resolve))
    driver.kill('SIGKILL')
    await ended
  }
}

module.exports = { Session }
