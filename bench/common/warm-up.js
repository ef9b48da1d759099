/**
 * Warms a server up, and keeps the evidence. A server that is still compiling itself is no fair
 * opponent, so a report gives a ratio only if the processor time for a call has stopped falling.
 *
 * Use a load that saturates the server. Under a light load, compilers that fill all cores also
 * make the time for a call look constant.
 */
const { number } = require('./markdown')

/** A shorter window or turn can miss a server's garbage collections, syncs and flushes. */
const TURN_SECONDS_MIN = 15
/** This many windows are compared with as many before them, since a single window is noisy. */
const SPAN = 3
const FALL_MAX = 0.05

/** @typedef {{ micros: number[], isWarm: boolean }} Warmth */

/** @param {number[]} values */
const sumOf = (values) => values.reduce((sum, value) => sum + value, 0)

/** @param {number[]} micros The processor time for a call in successive windows of the same load. */
function hasStoppedFalling(micros) {
  if (micros.length < 2 * SPAN) return false
  const [earlier, last] = [micros.slice(-2 * SPAN, -SPAN), micros.slice(-SPAN)].map(sumOf)
  return Number.isFinite(last) && last > 0 && last >= (1 - FALL_MAX) * earlier
}

/**
 * Repeats a window of load until the server is warm, or `windowsMax` times.
 * @param {() => Promise<number>} window Runs the load once, and resolves to the server's
 *   microseconds for a call.
 * @param {number} windowsMax
 * @returns {Promise<Warmth>} with the `micros` of each window.
 */
async function warmUp(window, windowsMax) {
  /** @type {number[]} */
  const micros = []
  while (micros.length < windowsMax && !hasStoppedFalling(micros)) micros.push(await window())
  return { micros, isWarm: hasStoppedFalling(micros) }
}

/**
 * Whether a report may give a ratio against a peer, after this warm-up and turns of `seconds`.
 * @param {Warmth | undefined} warmth
 * @param {number} seconds
 */
function allowsRatio(warmth, seconds) {
  return warmth?.isWarm === true && seconds >= TURN_SECONDS_MIN
}

/**
 * Describes a result of `warmUp` for a report.
 * @param {Warmth} warmth
 */
function warmUpText({ micros, isWarm }) {
  return `${micros.map(number).join(' → ')} µs (${isWarm ? 'warm' : 'not shown warm'})`
}

module.exports = { TURN_SECONDS_MIN, allowsRatio, hasStoppedFalling, warmUp, warmUpText }
