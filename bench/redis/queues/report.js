const { spreadText, table } = require('../../common/markdown')
const { spreadOf } = require('../../common/spread')

/** @returns the report: what was measured where, and a table for each kind of work */
function markdownOf({ machine, rounds, jobs, backlog, settings, parts }) {
  const { cpu, cores, memoryGib, node, fileSystem, commit, at, load } = machine
  return `# Queues and hot keys

${cores} x ${cpu}, ${memoryGib} GiB, ${fileSystem}, Node ${node}; load ${load} at the end; ${at}, ${commit}

${rounds === 1 ? 'One round' : `Medians of ${rounds} rounds (least to most)`} of ${jobs.toLocaleString('en')} jobs or tasks${backlog > 0 ? `, with ${backlog.toLocaleString('en')} more jobs waiting in BullMQ's queue` : ''}. CPU time is that of all servers together.

${settings.map((line) => `- ${line}`).join('\n')}

${parts.map(partOf).join('\n')}`
}

function partOf({ title, unit, figures }) {
  const peer = figures.find(({ name }) => name === 'redis')
  const head = ['', `${unit}s a second`, ...(peer ? ['over Redis'] : []), `CPU for each ${unit}`]
  const rows = figures.map(({ name, rates, cpuMs }) => [
    name,
    spreadText(spreadOf(rates), '/s'),
    // Within each round: what else the machine does is then the same for both.
    ...(peer ? [spreadText(spreadOf(rates.map((rate, i) => rate / peer.rates[i])))] : []),
    spreadText(spreadOf(cpuMs), 'ms'),
  ])
  const failed = figures.filter(({ failures }) => failures.length > 0)
  const lines = failed.map(
    ({ name, failures }) => `\n${name}: ${failures.length} failed, the first: ${failures[0]}\n`,
  )
  return `## ${title}\n\n${table(head, rows)}\n${lines.join('')}`
}

module.exports = { markdownOf }
