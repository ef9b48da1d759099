/**
 * Gets and sets at a fixed rate, half of each, for as long as it takes. Those of each millisecond leave together,
 * whether or not earlier ones have been answered, and latency counts from when a call should have left: so a stall
 * is seen by every call that it delays.
 */
const { createHistogram, performance } = require('node:perf_hooks')
const { shuffled, storedKey, Values } = require('../../common/keys')

const TICK_MS = 1
const WAITING_MAX = 50_000
/** A value of each key, the same whenever it is written: so any other answer is wrong. */
const SEED = 17

class Load {
  constructor(client, { keys, valueBytes }) {
    this.client = client
    this.keys = keys
    this.values = new Values(valueBytes, SEED)
    this.order = shuffled(keys, SEED)
    this.phases = new Map()
    this.waiting = 0
  }

  /** Sets each key once. */
  async fill(inFlight) {
    await this.closed(inFlight, this.keys, (i) => this.set(i))
  }

  /** @returns calls a second, half gets and half sets, when `inFlight` callers each wait for their answer. */
  async capacity(inFlight, ms) {
    const untilMs = performance.now() + ms
    return this.closed(inFlight, Number.POSITIVE_INFINITY, (i) => this.call(i), untilMs)
  }

  async closed(inFlight, count, call, untilMs = Number.POSITIVE_INFINITY) {
    let next = 0
    const startedMs = performance.now()
    const caller = async () => {
      while (next < count && performance.now() < untilMs) {
        const i = next
        next += 1
        await call(i)
      }
    }
    await Promise.all(Array.from({ length: inFlight }, caller))
    return (next * 1_000) / (performance.now() - startedMs)
  }

  /** From now on calls count for the phase of that name. */
  enter(name) {
    const histogram = () => createHistogram({ figures: 3 })
    this.phase = { get: histogram(), set: histogram(), errors: {}, startedMs: performance.now() }
    this.phases.set(name, this.phase)
  }

  begin(rate) {
    this.isEnding = false
    this.running = this.run(rate)
    // `end` tells of it.
    this.running.catch(() => {})
  }

  /** Resolves once all calls are answered; may be called again. */
  async end() {
    this.isEnding = true
    await this.running
  }

  async run(rate) {
    const startedMs = performance.now()
    for (let tick = 0, sent = 0; !this.isEnding; tick += 1) {
      const dueMs = startedMs + tick * TICK_MS
      const earlyMs = dueMs - performance.now()
      if (earlyMs > 0) await new Promise((resolve) => setTimeout(resolve, earlyMs))
      for (const end = ((tick + 1) * TICK_MS * rate) / 1_000; sent < end; sent += 1) {
        void this.measure(sent, dueMs)
      }
      if (this.waiting > WAITING_MAX) throw new Error(`it does not keep up with ${rate} calls/s`)
    }
    while (this.waiting > 0) await new Promise((resolve) => setTimeout(resolve, TICK_MS))
  }

  async measure(i, dueMs) {
    const { phase } = this
    this.waiting += 1
    try {
      await this.call(i)
    } catch (error) {
      const name = `${error.code ?? 'Error'}: ${error.message}`
      phase.errors[name] = (phase.errors[name] ?? 0) + 1
    }
    this.waiting -= 1
    const ms = performance.now() - dueMs
    phase[i % 2 === 0 ? 'get' : 'set'].record(Math.max(1, Math.round(ms * 1e6)))
  }

  call(i) {
    const key = this.order[i % this.keys]
    return i % 2 === 0 ? this.get(key) : this.set(key)
  }

  async get(key) {
    const value = await this.client.get(storedKey(key))
    if (!this.values.at(key).equals(value ?? '')) throw new Error('wrong answer')
  }

  set(key) {
    return this.client.set(storedKey(key), this.values.at(key))
  }

  /** @returns what was measured, by phase; times in milliseconds. */
  get figures() {
    const at = (histogram, percentile) => histogram.percentile(percentile) / 1e6
    const latency = (histogram) => ({ p50: at(histogram, 50), p99: at(histogram, 99) })
    return Object.fromEntries(
      [...this.phases].map(([name, { get, set, errors }]) => [
        name,
        { calls: get.count + set.count, reads: latency(get), writes: latency(set), errors },
      ]),
    )
  }
}

module.exports = { Load }
