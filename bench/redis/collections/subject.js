/** The nodes that are measured, and a Redis client of the first. */
const { performance } = require('node:perf_hooks')
const { setTimeout: sleep } = require('node:timers/promises')
const { Redis } = require('ioredis')
const { threadMicros } = require('../../common/cpu-time')
const { NodeProcess } = require('../../common/node-process')

/** Nodes are at rest if they use less than this share of a core. */
const REST_SHARE = 0.05
const REST_MS = 500
const REST_WAIT_MS_MAX = 120_000
const DELAY_BUCKET = /^cassiopeia_event_loop_delay_seconds_bucket\{le="(.*)"\} (\d+)/gm

class Subject {
  static use(settings, repository, use) {
    const options = { repository, flags: ['--sync', 'periodic'] }
    return NodeProcess.use(settings.nodes, options, async (nodes) => {
      await Promise.all(nodes.map((node) => node.start()))
      const subject = new Subject(nodes, settings)
      try {
        return await use(subject)
      } finally {
        subject.redis.disconnect()
      }
    })
  }

  constructor(nodes, { small, calls }) {
    Object.assign(this, { nodes, small, calls })
    this.redis = new Redis(`redis://${nodes[0].address}`)
  }

  get cpuMicros() {
    return threadMicros(this.nodes.map(({ child }) => child.pid))
  }

  get diskBytes() {
    return this.nodes.flatMap((node) => node.files()).reduce((sum, { bytes }) => sum + bytes, 0)
  }

  /** Makes one call after the other. @returns calls a second, and processor time for each. */
  async time(call) {
    const [fromMicros, fromMs] = [this.cpuMicros, performance.now()]
    for (let i = 0; i < this.calls; i += 1) await call()
    const rate = (this.calls / (performance.now() - fromMs)) * 1_000
    return { rate, micros: (this.cpuMicros - fromMicros) / this.calls }
  }

  /** Waits for flushes and merges to end, which would count for the next command. */
  async rest() {
    for (let ms = 0; ms < REST_WAIT_MS_MAX && !this.small; ms += REST_MS) {
      const fromMicros = this.cpuMicros
      await sleep(REST_MS)
      if (this.cpuMicros - fromMicros < REST_MS * 1_000 * REST_SHARE) return
    }
  }

  /** `longestMs` gives the bounds of the highest bucket in which a delay was counted since. */
  async countPauses() {
    const before = await this.delayBuckets()
    const longestMs = async () => {
      const counts = [...(await this.delayBuckets())].map(([ms, n]) => [ms, n - before.get(ms)])
      const last = counts.findIndex(([, count]) => count === counts.at(-1)[1])
      const atMost = counts[last][0]
      return { above: counts[last - 1]?.[0] ?? 0, atMost: Number.isNaN(atMost) ? null : atMost }
    }
    return { longestMs }
  }

  /** @returns how many delays of all nodes were at most each bound. The last bound is NaN. */
  async delayBuckets() {
    const buckets = new Map()
    for (const { address } of this.nodes) {
      const text = await (await fetch(`http://${address}/metrics`)).text()
      for (const [, seconds, count] of text.matchAll(DELAY_BUCKET)) {
        const ms = Number(seconds) * 1_000
        buckets.set(ms, (buckets.get(ms) ?? 0) + Number(count))
      }
    }
    return buckets
  }
}

module.exports = { Subject }
