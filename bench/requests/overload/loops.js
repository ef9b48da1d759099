/** Makes calls through a door: as fast as they are answered, or at a fixed rate. */
const { setTimeout: sleep } = require('node:timers/promises')

const KEYS = 200_000
/** A generator that has fallen behind catches up in steps, and reads answers between them. */
const STEP_CALLS_MAX = 2_000

let made = 0

function nextKey() {
  made += 1
  return `key:${made % KEYS}`
}

/** @returns the calls a second that succeed if each caller waits for its answer. */
async function closedLoop(door, callers, forMs) {
  const startMs = performance.now()
  let ok = 0
  const work = async () => {
    while (performance.now() < startMs + forMs) {
      const outcome = await new Promise((resolve) => door.call(nextKey(), resolve))
      if (outcome === 'ok') ok += 1
      else await sleep(10)
    }
  }
  await Promise.all(Array.from({ length: callers }, work))
  return (1_000 * ok) / (performance.now() - startMs)
}

/**
 * Offers calls at a fixed rate, whether or not earlier ones are answered.
 * @param normalMs `lastAbnormalMs` says when the last call began that failed or took longer.
 * @returns `offered`, which resolves after the last call; `settled()`, after the last answer.
 */
function openLoop(door, perSecond, forMs, normalMs = Number.POSITIVE_INFINITY) {
  const startMs = performance.now()
  const seen = { calls: 0, okInTime: 0, okMs: [], refusedMs: [], failed: 0, lastAbnormalMs: 0 }
  const call = () => {
    const calledMs = performance.now()
    seen.calls += 1
    door.call(nextKey(), (outcome) => {
      const tookMs = performance.now() - calledMs
      if (outcome === 'failed') seen.failed += 1
      else (outcome === 'ok' ? seen.okMs : seen.refusedMs).push(tookMs)
      if (outcome === 'ok' && tookMs <= normalMs) return
      seen.lastAbnormalMs = Math.max(seen.lastAbnormalMs, calledMs - startMs)
    })
  }
  const offer = async () => {
    for (let ms = 0; ms < forMs; ms = performance.now() - startMs) {
      const due = Math.min(STEP_CALLS_MAX, Math.ceil((ms * perSecond) / 1_000) - seen.calls)
      for (let i = 0; i < due; i += 1) call()
      await sleep(1)
    }
    seen.tookMs = performance.now() - startMs
    seen.okInTime = seen.okMs.length
  }
  const offered = offer()
  const settled = async () => {
    await offered
    while (seen.okMs.length + seen.refusedMs.length + seen.failed < seen.calls) await sleep(20)
    return seen
  }
  return { offered, settled }
}

/** @returns null if there are no values. */
function quantile(values, share) {
  return Float64Array.from(values).sort()[Math.ceil(share * values.length) - 1] ?? null
}

module.exports = { closedLoop, openLoop, quantile }
