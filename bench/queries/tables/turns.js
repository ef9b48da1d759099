/** Measures loads that take turns, so that the machine's changing speed affects all alike. */
const { setTimeout: sleep } = require('node:timers/promises')
const { childrenCpuMicros, cpuMicros } = require('../../common/cpu-time')
const { number } = require('../../common/markdown')
const { spreadOf } = require('../../common/spread')
const { TURN_SECONDS_MIN, allowsRatio, warmUp, warmUpText } = require('../../common/warm-up')

/** Servers are at rest if they use less than this many cores for `REST_MS`. */
const REST_CORES = 0.2
const REST_MS = 250
const REST_TRIES = 20
/** In a window of the warm-up, each load runs for at least a turn divided by this number. */
const WINDOW_PARTS_MAX = 4
/** Our warm-up is short and needs no evidence, because a cold node can only lower our ratio. */
const OUR_WINDOWS = 3

const usedBy = (pids) => pids.reduce((sum, pid) => sum + cpuMicros(pid), 0)

/** Calls `call` from `inFlight` loops for some time. A call that returns false is not counted. */
async function callFor(seconds, inFlight, call) {
  const fromMs = performance.now()
  const endMs = fromMs + seconds * 1_000
  let count = 0
  const loop = async () => {
    while (performance.now() < endMs) if ((await call()) !== false) count += 1
  }
  await Promise.all(Array.from({ length: inFlight }, loop))
  return { count, seconds: (performance.now() - fromMs) / 1_000 }
}

/** Waits for work that a turn has left behind, such as compiling, since it would slow the next. */
async function untilAtRest(pids) {
  for (let tries = 0; tries < REST_TRIES; tries += 1) {
    const before = usedBy(pids)
    await sleep(REST_MS)
    if (usedBy(pids) - before < REST_CORES * REST_MS * 1_000) return
  }
}

/**
 * Gives each load one turn in each round.
 * @param loads Each has the `pids` of its servers, and `turn(seconds)`, which resolves like
 *   `callFor`.
 * @returns for each load and round: the `rate`; for each call the servers' `micros` and the
 *   `clientMicros` of this process and its clients; and the `otherCores` that the servers of other
 *   loads have used meanwhile.
 */
async function takeTurns(loads, { rounds, seconds }) {
  const figures = loads.map(() => ({ rate: [], micros: [], clientMicros: [], otherCores: [] }))
  const all = [...new Set(loads.flatMap(({ pids }) => pids))]
  for (let round = 0; round < Number(rounds); round += 1) {
    for (const [at, { pids, turn }] of loads.entries()) {
      const others = all.filter((pid) => !pids.includes(pid))
      if (others.length > 0) await untilAtRest(all)
      const usedHere = () => cpuMicros('self') + childrenCpuMicros()
      const [before, beforeHere, beforeOthers] = [usedBy(pids), usedHere(), usedBy(others)]
      const done = await turn(Number(seconds))
      figures[at].micros.push((usedBy(pids) - before) / done.count)
      figures[at].otherCores.push((usedBy(others) - beforeOthers) / done.seconds / 1e6)
      figures[at].clientMicros.push((usedHere() - beforeHere) / done.count)
      figures[at].rate.push(done.count / done.seconds)
    }
  }
  return figures
}

/** Returns the spread of the ratios within each round, or undefined if a side is missing. */
function ratioOf(above, below) {
  return above && below && spreadOf(above.map((value, round) => value / below[round]))
}

/** Like `ratioOf`, but undefined unless Cassandra was shown warm and the turns were long enough. */
function fairRatioOf(ours, cassandra, warmth, flags) {
  return allowsRatio(warmth, Number(flags.seconds)) ? ratioOf(ours, cassandra) : undefined
}

/**
 * Warms a server up in windows, each of which runs all its loads. A window's time for a call is the
 * geometric mean of the loads, so that an expensive load cannot hide a cheap one that still falls.
 * @returns the result of `warmUp`.
 */
function warmUpServer({ name, pids }, loads, flags) {
  const seconds = Number(flags.seconds) / Math.min(loads.length, WINDOW_PARTS_MAX)
  const window = async () => {
    const figures = await takeTurns(loads, { rounds: 1, seconds })
    // Under full load, a compiler's threads get little time.
    await untilAtRest(pids)
    const mean = figures.reduce((all, { micros }) => all * micros[0], 1) ** (1 / loads.length)
    console.error(`${name} warms up: ${number(mean)} µs for a call`)
    return mean
  }
  const windowsMax = Number(flags['windows-max'])
  return warmUp(window, name === 'cassandra' ? windowsMax : Math.min(windowsMax, OUR_WINDOWS))
}

/** Returns the report's paragraph about Cassandra's warm-up. It is empty without Cassandra. */
function warmthParagraph(warmth, flags) {
  if (warmth === undefined) return ''
  const refusal = ` There is no ratio, which needs a warm Cassandra and turns of ${TURN_SECONDS_MIN} s.`
  const verdict = allowsRatio(warmth, Number(flags.seconds)) ? '' : refusal
  return `Cassandra's processor time for a call, in successive windows of its warm-up: ${warmUpText(warmth)}.${verdict}\n\n`
}

module.exports = { callFor, fairRatioOf, ratioOf, takeTurns, warmUpServer, warmthParagraph }
