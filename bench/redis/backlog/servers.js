const { readdirSync, readFileSync, statSync } = require('node:fs')
const { join } = require('node:path')
const { childrenCpuMicros, cpuMicros } = require('../../common/cpu-time')
const { stop } = require('../../common/processes')

/** Redis rewrites its log in a child process. */
const cpuSecondsOf = ({ pid }) => (cpuMicros(pid) + childrenCpuMicros(pid)) / 1e6

function peakBytesOf({ pid }) {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1')
  return Number(/^VmHWM:\s+(\d+)/m.exec(status)[1]) * 1_024
}

const sum = (numbers) => numbers.reduce((total, each) => total + each, 0)

/** The processes of one system, and what they have used, the killed one included. Needs Linux. */
class Servers {
  #children
  #directory
  #killed
  #usedByKilled = { cpuSeconds: 0, peakBytes: 0 }

  /** @param server One of those that `withServers` has started. */
  constructor(server) {
    this.#children = server.children()
    this.#directory = server.directory
  }

  get oneIsDown() {
    return this.#children.includes(this.#killed)
  }

  running() {
    return this.#children.filter((child) => child !== this.#killed)
  }

  async kill(index) {
    const child = this.#children[index]
    this.#usedByKilled = { cpuSeconds: cpuSecondsOf(child), peakBytes: peakBytesOf(child) }
    this.#killed = child
    await stop(child, 'SIGKILL')
  }

  startAgain(index) {
    this.#children[index] = this.#children[index].launchAgain()
  }

  cpuSeconds() {
    return this.#usedByKilled.cpuSeconds + sum(this.running().map(cpuSecondsOf))
  }

  /** The most that any one process had resident. */
  peakMemoryBytes() {
    return Math.max(this.#usedByKilled.peakBytes, ...this.running().map(peakBytesOf))
  }

  /** The files of all nodes together. */
  diskBytes() {
    return sum(this.#children.map((_, index) => bytesBelow(join(this.#directory, String(index)))))
  }
}

function bytesBelow(directory) {
  const names = readdirSync(directory, { recursive: true })
  const stats = names.map((name) => statSync(join(directory, name), { throwIfNoEntry: false }))
  return sum(stats.map((stat) => (stat?.isFile() ? stat.size : 0)))
}

module.exports = { Servers }
