/**
 * Machines with lanes as real processes, for tests and benchmarks. They run the build, on Linux.
 * Each machine has a loopback address of its own.
 *
 *     const cluster = await startMachines({ count: 3, cores: 2, flags: ['--sync', 'periodic'] })
 *     await cluster.machines[0].restart({ cores: 4 })
 *     await cluster.untilAlive()
 *     await cluster.cassio('members', '--add', cluster.addresses[0], '--yes')
 *     await cluster.stop()
 */
const { execFile, spawn } = require('node:child_process')
const { randomInt } = require('node:crypto')
const { mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { promisify } = require('node:util')
const { CassioClient } = require('@cassiopeia/client')
const { parseAddress } = require('@cassiopeia/protocol')

const CASSIO = [process.execPath, join(__dirname, '../../packages/cli/bin/cassio.js')]
/** Below the ports that the system gives to outgoing connections. */
const PORT = 9_600
const WAIT_MS_MAX = 120_000

/**
 * @typedef {object} MachineOptions
 * @property {number | string | null} [cores] Default 2. Null omits the flag, for a release.
 * @property {readonly string[]} [flags] Further flags of `cassio node`. The last of a name wins.
 * @property {string} [secret]
 * @property {Record<string, string>} [environment]
 * @property {readonly string[]} [command] The program and first arguments that run `cassio`.
 */

/** One `cassio node`. It stops by itself when this process ends. */
class Machine {
  /** What the latest start has written. */
  stdout = ''
  stderr = ''
  /** @type {Promise<number | string | null>} The exit code or signal of the latest start. */
  exited = Promise.resolve(null)
  /** The supervisor, or with one core the node. It leads a process group. */
  pid = 0
  isRunning = false

  /**
   * @param {string} address
   * @param {string} directory
   * @param {string[]} clusterFlags Its address, and how it finds its cluster.
   * @param {MachineOptions} options
   */
  constructor(address, directory, clusterFlags, options) {
    this.address = address
    this.directory = directory
    this.clusterFlags = clusterFlags
    this.options = { cores: 2, ...options }
  }

  /** @param {MachineOptions} [changes] They also hold for later starts. */
  start(changes) {
    this.options = { ...this.options, ...changes }
    const { cores, flags = [], command = CASSIO } = this.options
    const args = [
      'node',
      '--data',
      this.directory,
      ...(cores === null ? [] : ['--cores', String(cores)]),
      ...this.clusterFlags,
    ]
    const child = spawn(command[0], [...command.slice(1), ...args, ...flags], {
      env: environmentOf(this.options),
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      detached: true,
    })
    for (const name of ['stdout', 'stderr']) {
      this[name] = ''
      child[name].setEncoding('utf8').on('data', (text) => {
        this[name] += text
      })
    }
    this.pid = child.pid
    this.isRunning = true
    this.exited = new Promise((resolve) => {
      child.on('close', (code, signal) => {
        this.isRunning = false
        resolve(code ?? signal)
      })
    })
  }

  /** @returns {Record<string, any>[]} The log of the latest start. */
  get log() {
    const lines = this.stderr.split('\n').slice(0, -1)
    return lines.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line))
  }

  /** @returns {number[]} */
  childPids() {
    return readProc(this.pid, `task/${this.pid}/children`).split(' ').filter(Boolean).map(Number)
  }

  /** @returns {number[]} The pids by lane; without a supervisor, the node's own. */
  lanePids() {
    const children = this.childPids()
    const pids = children.length === 0 ? [this.pid] : []
    for (const pid of children) {
      const lane = /_CASSIO_LANE=(\d+)/.exec(readProc(pid, 'environ'))?.[1]
      if (lane !== undefined) pids[Number(lane)] = pid
    }
    return pids
  }

  async untilFormed() {
    await until(`${this.address} forms`, () => !this.isRunning || this.stdout.includes('"formed"'))
    if (!this.isRunning) throw new Error(`${this.address} has ended:\n${this.stderr}`)
  }

  /** @param {NodeJS.Signals} [signal] */
  stop(signal = 'SIGTERM') {
    if (this.isRunning && isAlive(this.pid)) process.kill(this.pid, signal)
    return this.exited
  }

  /** `kill -9` of the supervisor. Resolves when its children have ended too. */
  async kill() {
    const children = this.isRunning ? this.childPids() : []
    await this.stop('SIGKILL')
    await until(`the lanes of ${this.address} end`, () => !children.some(isAlive))
  }

  /** @param {MachineOptions} [changes] */
  async restart(changes) {
    await this.stop()
    this.start(changes)
    await this.untilFormed()
  }
}

class Machines {
  /** @type {Machine[]} */
  machines = []
  directory = mkdtempSync(join(tmpdir(), 'cassio-lanes-'))
  /** A random network keeps clusters apart that run at the same time. */
  #network = `127.${randomInt(1, 255)}.${randomInt(256)}`
  #clients = []

  /**
   * Plans the founding machines, and starts none.
   * @param {MachineOptions & { count?: number, clientOptions?: object }} [options]
   */
  constructor({ count = 3, clientOptions = {}, ...options } = {}) {
    this.options = options
    this.clientOptions = clientOptions
    const members = Array.from({ length: count }, (_, at) => this.#addressAt(at))
    const flags = ['--members', members.join(), '--found-immediately', '--partition-bits', '10']
    for (const _ of members) this.#plan(flags, options)
  }

  /** The machines' addresses, as clients use them. */
  get addresses() {
    return this.machines.map(({ address }) => address)
  }

  /**
   * Starts a further machine, which joins without a share.
   * @param {MachineOptions} [options]
   */
  async join(options) {
    const machine = this.#plan(['--join', this.addresses.join()], { ...this.options, ...options })
    machine.start()
    await machine.untilFormed()
    return machine
  }

  /** A connected client, which `stop` disconnects. */
  async client(options = {}) {
    const { secret } = this.options
    const usual = { contactPoints: this.addresses, timeoutMs: 30_000, secret }
    const client = new CassioClient({ ...usual, ...this.clientOptions, ...options })
    this.#clients.push(client)
    await client.connect()
    return client
  }

  /**
   * Runs a command against the cluster. Rejects unless it exits with 0.
   * @param {string[]} args
   * @returns {Promise<{ stdout: string, stderr: string }>}
   */
  cassio(...args) {
    const [program, ...first] = this.options.command ?? CASSIO
    const contact = { CASSIO_CONTACT: this.addresses.join(), CASSIO_TIMEOUT_MS: '30000' }
    const env = { ...environmentOf(this.options), ...contact }
    return promisify(execFile)(program, [...first, ...args], { env, timeout: WAIT_MS_MAX })
  }

  /** Waits until all lanes of the running machines have joined, and see each other. */
  untilAlive() {
    return this.#untilLanes('all lanes are alive', (lanes, cores) => lanes.length >= cores)
  }

  /** Also waits until each running machine has `cores` lanes with a share, and no data moves. */
  untilShared() {
    return this.#untilLanes('all lanes have shares', (lanes, cores, { move }) => {
      return !move && lanes.length === cores && lanes.every(({ phase }) => !phase)
    })
  }

  /** Kills all processes, and deletes the data. */
  async stop() {
    await Promise.all(this.#clients.splice(0).map((client) => client.disconnect()))
    await Promise.all(this.machines.map((machine) => machine.kill()))
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 })
  }

  async #untilLanes(what, isComplete) {
    const client = await until('a client connects', () => this.client())
    const running = this.machines.filter(({ isRunning }) => isRunning)
    const lanesOf = ({ address }, { members }) =>
      members.filter((member) => parseAddress(member.address).host === parseAddress(address).host)
    const isWhole = (status) =>
      running.every((machine) => {
        const lanes = lanesOf(machine, status)
        const cores = Number(machine.options.cores) || (lanes[0]?.cores ?? 1)
        const areAlive = lanes.every(({ state }) => state === 'alive')
        return areAlive && isComplete(lanes, cores, status)
      })
    await until(what, async () => {
      const status = await client.status()
      if (!isWhole(status)) return false
      const lanes = running.flatMap((machine) => lanesOf(machine, status))
      return (await Promise.all(lanes.map(({ address }) => client.status(address)))).every(isWhole)
    })
    await client.disconnect()
  }

  #plan(flags, options) {
    const at = this.machines.length
    const [address, directory] = [this.#addressAt(at), join(this.directory, String(at))]
    const machine = new Machine(address, directory, ['--listen', address, ...flags], options)
    this.machines.push(machine)
    return machine
  }

  #addressAt(at) {
    return `${this.#network}.${at + 1}:${PORT}`
  }
}

/**
 * Founds a cluster, by default of three machines, and waits until all lanes have their shares.
 * @param {ConstructorParameters<typeof Machines>[0]} [options]
 */
async function startMachines(options) {
  const cluster = new Machines(options)
  try {
    for (const machine of cluster.machines) machine.start()
    await Promise.all(cluster.machines.map((machine) => machine.untilFormed()))
    await cluster.untilShared()
    return cluster
  } catch (error) {
    await cluster.stop()
    error.message += cluster.machines.map(({ stderr }) => `\n\n${stderr.slice(-3_000)}`).join('')
    throw error
  }
}

function environmentOf({ secret, environment }) {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(CASSIO|OTEL)_/.test(name))
  return { ...Object.fromEntries(inherited), NO_COLOR: '1', CASSIO_SECRET: secret, ...environment }
}

/** Calls `check` until it returns a truthy value, and returns that. An error counts as false. */
async function until(what, check) {
  let cause
  for (const endMs = Date.now() + WAIT_MS_MAX; Date.now() < endMs; await sleep(100)) {
    try {
      const result = await check()
      if (result) return result
    } catch (error) {
      cause = error
    }
  }
  throw new Error(`timed out waiting until ${what}`, { cause })
}

/** @param {number} pid */
function isAlive(pid) {
  return /\) [^ZX]/.test(readProc(pid, 'stat'))
}

function readProc(pid, name) {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}

module.exports = { Machine, Machines, isAlive, startMachines, until }
