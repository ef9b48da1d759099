/** A node as a process on loopback that can be killed and started again, and what it has used. */
const { spawn } = require('node:child_process')
const { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { cpuMicros } = require('./cpu-time')
const { freePorts, stop } = require('./processes')

const ROOT = resolve(__dirname, '../..')
/** A node prints one line when it listens, and another when its cluster has formed. */
const LINES_WHEN_FORMED = 2

class NodeProcess {
  /**
   * Plans the founders of a cluster, without starting them.
   * @param options.repository The folder of a built version. Default: this one.
   */
  static async plan(count, directory, { flags = [], repository = ROOT, ports } = {}) {
    const members = (ports ?? (await freePorts(count))).map((port) => `127.0.0.1:${port}`)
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

  /** The process's usage since its start. It needs Linux. Bytes include those of sockets. */
  usage() {
    const { pid } = this.child
    const field = (file, name) => {
      const text = readFileSync(`/proc/${pid}/${file}`, 'latin1')
      return Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(text)[1])
    }
    return {
      cpuMicros: cpuMicros(pid),
      readBytes: field('io', 'rchar'),
      writtenBytes: field('io', 'wchar'),
      residentBytes: field('status', 'VmRSS') * 1_024,
      peakBytes: field('status', 'VmHWM') * 1_024,
      openFiles: readdirSync(`/proc/${pid}/fd`).length,
    }
  }

  /** The values of metrics without labels. The names lack `cassiopeia_`. */
  async metrics(...names) {
    const text = await (await fetch(`http://${this.address}/metrics`)).text()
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

module.exports = { NodeProcess }
