/** Warms a server up: programs that compile themselves while they work need many seconds. */

/** The rate is steady if this many turns together were hardly faster than those before them. */
const WINDOW = 4
const RISE_MAX = 1.05
/** The steady rate counts as reached with the first turn that has this share of it. */
const REACHED_SHARE = 0.9
const TURNS_MAX = 40

const meanOf = (turns) => turns.reduce((sum, { rate }) => sum + rate, 0) / turns.length

/**
 * Repeats a turn of load until its rate has stopped rising.
 * @param turn `() => Promise<{ rate }>`
 * @returns the milliseconds of load after which the server had reached that rate
 */
async function untilSteady(turn, nowMs = () => performance.now()) {
  const turns = []
  const isRising = () =>
    turns.length < 2 * WINDOW ||
    meanOf(turns.slice(-WINDOW)) > RISE_MAX * meanOf(turns.slice(-2 * WINDOW, -WINDOW))
  const beganMs = nowMs()
  while (isRising() && turns.length < TURNS_MAX) {
    const afterMs = nowMs() - beganMs
    turns.push({ afterMs, rate: (await turn()).rate })
  }
  const steady = meanOf(turns.slice(-WINDOW))
  return turns.find(({ rate }) => rate >= REACHED_SHARE * steady).afterMs
}

module.exports = { untilSteady }
