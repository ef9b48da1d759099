/**
 * Judges whether the figures of a soak are flat.
 *
 * The first period is left out, because code is compiled and caches fill in it. The mean of the
 * later half of the others is compared with that of the earlier half: of six periods, the fifth and
 * sixth with the second and third. Single periods would differ by the rhythm of repair and merges.
 */

/** A figure is flat if it has grown by at most this share, or by at most this amount. */
const LIMITS = {
  memory: { share: 0.15, amount: 0 },
  heap: { share: 0.15, amount: 4 },
  budget: { share: 0.15, amount: 1 },
  files: { share: 0.1, amount: 5 },
  disk: { share: 0.25, amount: 0 },
  processor: { share: 0.25, amount: 0 },
  latency: { share: 0.5, amount: 5 },
  // The slowest hundredth of a whole period is made of the few seconds of one restart.
  latencyWithRestart: { share: 1, amount: 50 },
}

const meanOf = (numbers) => numbers.reduce((sum, each) => sum + each, 0) / numbers.length

/**
 * @param values One for each period. It is undefined for a period without a call.
 * @returns `{ growth, isFlat }`, or undefined if there are too few values.
 */
function trendOf(values, { share, amount }) {
  const half = Math.floor((values.length - 1) / 2)
  const [earlier, later] = [values.slice(1, 1 + half), values.slice(values.length - half)]
    .map((part) => part.filter((value) => value !== undefined))
    .map(meanOf)
  if (Number.isNaN(earlier) || Number.isNaN(later)) return undefined
  const isFlat = later - earlier <= Math.max(share * earlier, amount)
  return { growth: earlier > 0 ? later / earlier - 1 : undefined, isFlat }
}

/**
 * Judges each figure. A row gets a `fault`, or `isFilling` if it is a cache that is still growing.
 * @param columns For each period, `[name, value, limit]` of each figure. A limit may also have
 * `max`, which no value may exceed, and `isCache`, which allows any growth up to `max`.
 */
function rowsOf(columns) {
  return columns[0].map(([name, , limit], index) => {
    const figures = columns.map((column) => column[index][1])
    const row = { name, figures, ...(limit && trendOf(figures, limit)) }
    if (figures.some((value) => value > limit?.max)) return { ...row, fault: 'Above its limit' }
    if (row.isFlat !== false) return row
    return limit.isCache ? { ...row, isFilling: true } : { ...row, fault: 'Not flat' }
  })
}

module.exports = { LIMITS, rowsOf, trendOf }
