const { number, spreadText, table, whole } = require('../../common/markdown')
const { warmUpText } = require('../../common/warm-up')

/** Figures of a workload, in the order of the tables. */
const FIGURES = [
  { title: 'calls a second', names: ['rate'], unit: '/s' },
  { title: 'MB of values a second', names: ['megabytes'], unit: 'MB/s' },
  { title: 'latency in ms: p50, p99, p99.9', names: ['p50', 'p99', 'p999'] },
  {
    title: 'for each call: µs of CPU of the servers, bytes of network',
    names: ['cpuMicros', 'networkBytes'],
  },
  { title: 'seconds of load until that rate', names: ['warmSeconds'], unit: 's' },
  { title: 'milliseconds', names: ['ms'], unit: 'ms' },
  { title: 'resident memory of the servers', names: ['memoryMb'], unit: 'MB' },
  { title: 'count', names: ['count'] },
  { title: 'ratio', names: ['ratio'] },
]

/** The results as Markdown, which reads as well on a terminal. */
function render({ machine, settings, systems, missing, groups, failures }) {
  const parts = [heading(machine, settings, systems, missing)]
  for (const group of groups) {
    parts.push(`## ${group.title}`)
    const ratios = ratioTable(group)
    if (ratios !== undefined) parts.push(ratios)
    if (group.warmUps?.length > 0) parts.push(warmUpList(group))
    for (const figure of FIGURES) {
      if (figure.names[0] === 'memoryMb' && !group.showsMemory) continue
      const rows = figureTable(group, figure)
      if (rows !== undefined) parts.push(rows)
    }
  }
  if (failures.length > 0) {
    const lines = failures.map(
      ({ group, system, round, message }) =>
        `- ${group}, ${system}, round ${round + 1}: ${message.split('\n')[0]}`,
    )
    parts.push('## Failures', lines.join('\n'))
  }
  return `${parts.join('\n\n')}\n`
}

function heading(machine, settings, systems, missing) {
  const { rounds, measureMs, keys, inFlight, serverCpus = 'all', loadCpus = 'all' } = settings
  const lines = [
    '# Comparison with peers',
    '',
    `${machine.cores} x ${machine.cpu}, ${machine.memoryGib} GiB, ${machine.system}, ` +
      `Node ${machine.node}, ${machine.fileSystem}; load ${machine.load} at the start; ` +
      `${machine.at}, ${machine.commit}`,
    '',
    `Medians of ${rounds} round${rounds === 1 ? '' : 's'} (least to most), ` +
      `${number(measureMs / 1_000)} s for each workload; ${whole(keys)} keys; Node clients with ` +
      `${inFlight} calls in flight. CPUs of the servers: ${serverCpus}, of the load: ${loadCpus}.`,
  ]
  if (machine.pauses !== undefined) {
    const { share, longestMs } = machine.pauses
    lines.push(
      '',
      `While a program synced files in a loop, this machine stopped another for ${whole(100 * share)} % of the ` +
        `time, up to ${whole(longestMs)} ms at once. What syncs as often cannot answer sooner.`,
    )
  }
  if (settings.small) lines.push('', 'A small run: it shows that all of it runs, nothing else.')
  lines.push('')
  for (const [name, { version, settings: how }] of Object.entries(systems)) {
    lines.push(`- ${name}: ${version}, ${how}`)
  }
  for (const [name, reason] of Object.entries(missing))
    lines.push(`- ${name} was not here: ${reason}`)
  return lines.join('\n')
}

function warmUpList({ warmUps }) {
  const lines = warmUps.map(
    ({ system, workload, round, warmth }) =>
      `- ${system}, ${workload}, round ${round + 1}: ${warmUpText(warmth)}`,
  )
  return `In this group, turns and windows last ${number(warmUps[0].seconds)} s. A ratio needs a warm peer.
The processor time for a call, in successive windows of warm-up:

${lines.join('\n')}`
}

function ratioTable({ systems, workloads }) {
  const peers = systems.filter((system) => workloads.some(({ ratios }) => ratios[system]))
  if (peers.length === 0) return undefined
  return table(
    ['calls a second: ours over', ...peers],
    workloads
      .filter(({ ratios }) => Object.keys(ratios).length > 0)
      .map(({ title, ratios }) => [title, ...peers.map((peer) => spreadText(ratios[peer]))]),
  )
}

function figureTable({ systems, workloads }, { title, names, unit }) {
  const rows = workloads.filter(({ figures }) =>
    Object.values(figures).some((figure) => figure[names[0]] !== undefined),
  )
  if (rows.length === 0) return undefined
  const cell = (figure) => {
    if (names.length === 1) return spreadText(figure?.[names[0]], unit)
    const medians = names.map((name) => figure?.[name]?.median)
    return medians.map((each) => (each === undefined ? '–' : number(each))).join(', ')
  }
  return table(
    [title, ...systems],
    rows.map(({ title: row, figures }) => [row, ...systems.map((system) => cell(figures[system]))]),
  )
}

module.exports = { render }
