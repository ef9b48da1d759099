/** A node as a process on loopback that can be killed and started again, and what it has used. */
const { spawn } = require('node:child_process')
const {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
} = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { cpuMicros } = require('./cpu-time')
const { freePorts, stop } = require('./processes')

const ROOT = resolve(__dirname, '../..')
/** A node prints one line when it listens, and another when its cluster has formed. */
const LINES_WHEN_FORMED = 2

/**
 * The children of a process that run the same program: its lanes, or a small node below its command.
 * @param {number} pid
 */
function nodesBelow(pid) {
  const path = `/proc/${pid}/task/${pid}/children`
  const children = existsSync(path) ? readFileSync(path, 'latin1').split(' ').filter(Boolean) : []
  const program = readlinkSync(`/proc/${pid}/exe`)
  return children.filter((id) => readlinkSync(`/proc/${id}/exe`) === program).map(Number)
}

const nodeBelow = (pid) => nodesBelow(pid)[0]

class NodeProcess {
  /**
   * Plans the founders of a cluster, without starting them.
   * @param options.repository The folder of a built version. Default: this one.
   * @param options.hosts An address of loopback for each node. All then have the same port.
   */
  static async plan(count, directory, { flags = [], repository = ROOT, ports, hosts } = {}) {
    const chosen = ports ?? (await freePorts(hosts ? 1 : count, hosts))
    const members =
      hosts?.map((host) => `${host}:${chosen[0]}`) ?? chosen.map((port) => `127.0.0.1:${port}`)
    return members.map((address, at) => {
      const data = join(directory, String(at))
      const place = ['--listen', address, '--members', members.join(','), '--data', data]
      return new NodeProcess(address, data, repository, [...place, ...flags])
    })
  }

  /** Gives `use` planned nodes and their temporary directory, and removes both afterwards. */
  static async use(count, options, use) {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
    const nodes = await NodeProcess.plan(count, directory, options)
    try {
      return await use(nodes, directory)
    } finally {
      await Promise.all(nodes.map((node) => node.child && node.stop('SIGKILL')))
      rmSync(directory, { recursive: true, force: true })
    }
  }

  constructor(address, directory, repository, flags) {
    Object.assign(this, { address, directory, flags })
    this.launcher = resolve(repository, 'packages/cli/bin/cassio.js')
  }

  /**
   * Resolves when its cluster has formed.
   * @param options.through Words before the command, such as `['taskset', '-c', '0']`.
   */
  start({ flags = [], env, through = [] } = {}) {
    const words = [process.execPath, this.launcher, 'node', '--log-level', 'error']
    const [command, ...args] = [...through, ...words, ...this.flags, ...flags]
    const child = spawn(command, args, {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    this.child = child
    const kill = () => child.kill('SIGKILL')
    process.once('exit', kill)
    return new Promise((formed, fail) => {
      let lines = 0
      child.stdout.on('data', (chunk) => {
        lines += String(chunk).split('\n').length - 1
        if (lines >= LINES_WHEN_FORMED) formed()
      })
      child.once('exit', (code, signal) => {
        process.off('exit', kill)
        fail(new Error(`${this.address} has ended with ${code ?? signal}`))
      })
    })
  }

  stop(signal) {
    return stop(this.child, signal)
  }

  /** The ids of the processes that serve requests. It needs Linux. */
  servingPids() {
    const below = nodesBelow(this.child.pid)
    return below.length > 0 ? below : [this.child.pid]
  }

  /** The usage of these processes since their start. Bytes include those of sockets. */
  usage() {
    const [command, pids] = [this.child.pid, this.servingPids()]
    const total = (ofOne) => pids.reduce((sum, pid) => sum + ofOne(pid), 0)
    const fieldOf = (pid, file, name) => {
      const text = readFileSync(`/proc/${pid}/${file}`, 'latin1')
      return Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)[1])
    }
    const field = (file, name) => total((pid) => fieldOf(pid, file, name))
    // The memory of a supervisor, or of a small node's command, counts too.
    const commandKib = pids.includes(command) ? 0 : fieldOf(command, 'status', 'RssAnon')
    return {
      cpuMicros: total(cpuMicros),
      readBytes: field('io', 'rchar'),
      writtenBytes: field('io', 'wchar'),
      residentBytes: (field('status', 'VmRSS') + commandKib) * 1_024,
      peakBytes: (field('status', 'VmHWM') + commandKib) * 1_024,
      openFiles: total((pid) => readdirSync(`/proc/${pid}/fd`).length),
    }
  }

  async metricsText() {
    return (await fetch(`http://${this.address}/metrics`)).text()
  }

  /** The values of metrics without labels. The names lack `cassiopeia_`. */
  async metrics(...names) {
    const text = await this.metricsText()
    return names.map((name) => Number(new RegExp(`^cassiopeia_${name} (.*)`, 'm').exec(text)[1]))
  }

  /** The files in its data directory, as `{ path, bytes }`. */
  files() {
    return readdirSync(this.directory, { recursive: true }).flatMap((name) => {
      const path = join(this.directory, name)
      const stat = statSync(path, { throwIfNoEntry: false })
      return stat?.isFile() ? [{ path, bytes: stat.size }] : []
    })
  }
}

module.exports = { NodeProcess, nodeBelow }
