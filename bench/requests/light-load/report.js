// @ts-check
const { number, table, whole } = require('../../common/markdown')
const { machineLine } = require('../../common/report')
const { allowsRatio, warmUpText } = require('../../common/warm-up')
const { shareDuring } = require('./events')

/**
 * @typedef {import('./events').Event} Event
 * @typedef {{ rate: number | undefined, calls: Event[], micros: number }} Turn
 * @typedef {{ micros: number[], isWarm: boolean }} Warmth
 * @typedef {{ name: string, about: string, warmth: Warmth, turns: Turn[], idlePercents: number[] }} Record
 */

const tookMs = (/** @type {Event} */ { fromMs, toMs }) => toMs - fromMs
const mean = (/** @type {number[]} */ list) => list.reduce((a, b) => a + b, 0) / list.length

/** @param {Event[]} events @param {number} share */
function percentile(events, share) {
  const sorted = Float64Array.from(events, tookMs).sort()
  return sorted[Math.min(Math.floor(share * sorted.length), sorted.length - 1)] ?? Number.NaN
}

/** @param {Record[]} records Ours is the last. @param {number[]} rates @param {Event[]} events */
function figuresOf(records, rates, events) {
  const callsOf = (/** @type {Turn[]} */ turns) => turns.flatMap(({ calls }) => calls)
  /** @param {Record | undefined} record @param {number} rate */
  const turnsAt = (record, rate) => record?.turns.filter((turn) => turn.rate === rate) ?? []
  /** @param {string} name @param {number} rate @param {(turns: Turn[]) => number} figure */
  const row = (name, rate, figure) => ({
    name: `${whole(rate)}/s: ${name}`,
    values: records.map((record) => {
      const turns = turnsAt(record, rate)
      return { all: figure(turns), turns: turns.map((turn) => figure([turn])) }
    }),
  })
  const rows = rates.flatMap((rate) => [
    ...['set', 'get'].flatMap((kind) =>
      [50, 99].map((percent) =>
        row(`p${percent} of ${kind}, ms`, rate, (turns) => {
          const calls = callsOf(turns).filter((call) => call.kind === kind)
          return percentile(calls, percent / 100)
        }),
      ),
    ),
    row('slowest call, ms', rate, (turns) => percentile(callsOf(turns), 1)),
    row('processor µs a call', rate, (turns) => mean(turns.map(({ micros }) => micros))),
  ])
  const idle = records.map(({ idlePercents: turns }) => ({ all: mean(turns), turns }))
  rows.push({ name: 'after the load: % of a core', values: idle })
  const groups = rates.map((rate) => {
    const calls = callsOf(turnsAt(records.at(-1), rate))
    const limitMs = percentile(calls, 0.99)
    return [calls.filter((call) => tookMs(call) >= limitMs), calls]
  })
  const pauses = [...new Set(events.map(({ kind }) => kind))].sort().map((kind) => {
    const same = events.filter((event) => event.kind === kind)
    const shares = groups.map((pair) => pair.map((calls) => shareDuring(calls, same)))
    return { kind, count: same.length, ms: [0.5, 1].map((at) => percentile(same, at)), shares }
  })
  const systems = records.map(({ name, about, warmth }) => ({ name, about, warmth }))
  return { rates, systems, rows, pauses }
}

/** @param {ReturnType<typeof figuresOf> & { machine: any, isCql: boolean, minutes: number, seconds: number }} figures */
function markdownOf({ machine, isCql, minutes, seconds, rates, systems, rows, pauses }) {
  const isFair = systems.length === 3 && allowsRatio(systems[1]?.warmth, seconds)
  const figureRows = rows.map(({ name, values }) => {
    const [, theirs = 0, ours = 0] = values.map(({ all }) => all)
    const cells = values.map(
      ({ all, turns }) =>
        `${number(all)} (${number(Math.min(...turns))} to ${number(Math.max(...turns))})`,
    )
    return [name, ...cells, isFair ? (ours / theirs).toFixed(2) : '–']
  })
  const pauseRows = pauses.map(({ kind, count, ms, shares }) => [
    ...[kind, whole(count), ...ms.map(number)],
    ...shares.map((pair) => pair.map((share) => `${(100 * share).toFixed(1)} %`).join(' / ')),
  ])
  return `# Light load: ${isCql ? 'one node by CQL' : 'three nodes'}

${machineLine(machine)}

Each figure covers all turns of ${minutes.toFixed(1)} minutes. The best and the worst turn are in parentheses.
The peer's turns took ${seconds} s, ours twice as long, and the ceiling's a third.

${table(['', ...systems.map(({ name }) => name), 'we / peer'], figureRows)}

The systems, and their processor time for a call while they warmed up at the peak:

${systems.map(({ name, about, warmth }) => `- ${name} ${about}: ${warmUpText(warmth)}`).join('\n')}

## Pauses

The columns of rates say how many of our slowest 1 % of calls, and how many of all calls, ran during such an event on any node.
Events overlap, and coincidence is no proof of a cause. The host and V8's threads are sampled every 100 ms.

${table(['event', 'count', 'median ms', 'longest ms', ...rates.map((rate) => `${whole(rate)}/s`)], pauseRows)}
`
}

module.exports = { figuresOf, markdownOf }
