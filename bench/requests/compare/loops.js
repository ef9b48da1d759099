/** The loops that load a system through a client: the same for all. Times are in milliseconds. */
const { createHistogram, performance } = require('node:perf_hooks')

/** Looking at the clock costs as much as some of the work: in a closed loop, one call in so many. */
const SAMPLED = 8
/** An open loop gives up when so many calls wait: the system does not keep up. */
const WAITING_MAX = 50_000
const TICK_MS = 1

/** @param calls `(i) => Promise`: what call i does */
async function closedLoop(calls, { inFlight, ms, count = Number.POSITIVE_INFINITY }) {
  const latencies = createHistogram({ figures: 3 })
  const startedMs = performance.now()
  let last = count
  let next = 0
  const caller = async () => {
    while (next < last) {
      const i = next
      next += 1
      if (i % SAMPLED !== 0) {
        await calls(i)
        continue
      }
      const beforeMs = performance.now()
      if (beforeMs - startedMs > ms) last = next
      await calls(i)
      record(latencies, performance.now() - beforeMs)
    }
  }
  await Promise.all(Array.from({ length: inFlight }, caller))
  return resultOf(next, performance.now() - startedMs, latencies)
}

/**
 * Calls leave at a fixed rate, those of each millisecond together, whether or not earlier ones have
 * been answered. Latency counts from when a call should have left, so that a stall of the system (or
 * of this process) is seen by every call that it delays.
 */
async function openLoop(calls, { rate, ms }) {
  const latencies = createHistogram({ figures: 3 })
  const startedMs = performance.now()
  let sent = 0
  let answered = 0
  let failure
  const send = async (dueMs) => {
    await calls(sent)
    answered += 1
    record(latencies, performance.now() - dueMs)
  }
  const fail = (error) => {
    failure ??= error
  }
  for (let tick = 0; tick * TICK_MS < ms && failure === undefined; tick += 1) {
    const dueMs = startedMs + tick * TICK_MS
    const early = dueMs - performance.now()
    if (early > 0) await new Promise((resolve) => setTimeout(resolve, early))
    for (const end = ((tick + 1) * TICK_MS * rate) / 1_000; sent < end; sent += 1) {
      send(dueMs).catch(fail)
    }
    if (sent - answered > WAITING_MAX) throw new Error(`it does not keep up with ${rate} calls/s`)
  }
  while (answered < sent && failure === undefined) {
    await new Promise((resolve) => setTimeout(resolve, TICK_MS))
  }
  if (failure !== undefined) throw failure
  return resultOf(sent, performance.now() - startedMs, latencies)
}

/** In nanoseconds, of which a histogram takes whole ones from 1 on. */
function record(latencies, ms) {
  latencies.record(Math.max(1, Math.round(ms * 1e6)))
}

function resultOf(operations, ms, latencies) {
  const at = (percentile) => latencies.percentile(percentile) / 1e6
  return {
    operations,
    rate: (operations / ms) * 1_000,
    p50: at(50),
    p99: at(99),
    p999: at(99.9),
  }
}

module.exports = { closedLoop, openLoop }
