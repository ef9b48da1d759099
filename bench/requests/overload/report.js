const { number, table, whole } = require('../../common/markdown')

const NAMES = { sdk: 'SDK', redis: 'Redis', pipelines: 'Redis, pipelines', http: 'HTTP' }
const HEAD = [
  ...['client', 'connections', 'maximum', 'offered', 'done', 'p50, p99 in ms'],
  ...['refused', 'p50, p99 in ms', 'failed', 'normal after', 'generator busy'],
]

const times = (...all) => (all[0] === null ? '–' : all.map(whole).join(', '))

function rowOf(load, afterMs) {
  const { normalAfterMs } = load
  return [
    NAMES[load.door],
    whole(load.connections),
    `${whole(load.maximum)}/s`,
    `${(load.offeredPerSecond / load.maximum).toFixed(1)} times`,
    `${whole((100 * load.donePerSecond) / load.maximum)} %`,
    times(load.okP50Ms, load.okP99Ms),
    whole(load.refused),
    times(load.refusedP50Ms, load.refusedP99Ms),
    whole(load.failed),
    normalAfterMs === null ? `over ${number(afterMs / 1_000)} s` : `${whole(normalAfterMs)} ms`,
    `${whole(100 * load.generatorShare)} %`,
  ]
}

function loadsText({ loads, size }) {
  const rows = loads.map((load) => rowOf(load, size.afterMs))
  return `
Three nodes that may run for ${number(100 * size.share)} % of the time get writes of 100 bytes at a fixed rate for ${number(size.loadMs / 1_000)} s.
"Offered" is the rate that was really reached, and "done" the writes that succeeded meanwhile, both over the maximum.
Refusals include those of the client: of the SDK, or of a pool whose connections are all busy.
"Normal after" is when the last call of a light load began that failed, or took three times the usual p99.
A generator that is busy nearly all the time delays the answers itself: lower \`--share\` then.

${table(HEAD, rows)}
`
}

function stallText({ writes, rounds, stallMs, usual, patient }) {
  const rows = Object.entries({ 'default options': usual, 'never repeats': patient }).map(
    ([name, { cpuMs, failed }]) => [
      name,
      whole(cpuMs / rounds),
      number(cpuMs / patient.cpuMs),
      whole(failed),
    ],
  )
  return `
## A stall

All nodes stop for ${stallMs} ms while the SDK sends ${whole(writes)} writes. Means of ${rounds} rounds; failures of all rounds.

${table(['client', 'processor time of the nodes in ms', 'ratio', 'failed'], rows)}
`
}

function render(results) {
  const { cores, cpu, memoryGib, system, node, load, at, commit } = results.machine
  const version = results.isOtherCheckout ? 'another checkout' : commit
  return `# Overload

${cores} x ${cpu}, ${memoryGib} GiB, ${system}, Node ${node}; load ${load} at the start; ${at}, ${version}
${results.loads.length > 0 ? loadsText(results) : ''}${results.stall ? stallText(results.stall) : ''}`
}

module.exports = { render }
