/** The report of the benchmark `shortcuts`. Each row says how it was measured. */
const { spreadText, table } = require('../../common/markdown')
const { SAVING_MIN, verdictOf } = require('./verdict')

/** Returns the saved rows, with new rows in place of those for the same shortcuts. */
function merged(saved, results) {
  return [...new Map([...saved, ...results].map((row) => [row.shortcut, row])).values()]
}

function rowOf(result) {
  const { shortcut, workload, failed, rateGain, cpuGain, bytesGain } = result
  const gains = [rateGain, cpuGain, bytesGain].map((gain) => spreadText(gain, '×'))
  const note = failed?.some(Boolean) ? ` (failed: ${failed[0]} with it, ${failed[1]} without)` : ''
  return [`\`${shortcut}\``, workload + note, ...gains, verdictOf(result)]
}

function markdownOf(results) {
  const head = ['shortcut', 'work', 'speed', 'saving', 'bytes', 'verdict']
  const sections = [...new Set(results.map(({ measured }) => measured))].map((measured) => {
    const rows = results.filter((result) => result.measured === measured).map(rowOf)
    return `${measured}\n\n${table(head, rows)}\n`
  })
  return `# What shortcuts gain

\`npm run bench -- shortcuts\` does the same work on two clusters in alternating rounds. One cluster has the shortcut switched off.
*Speed* is the rate with the shortcut over the rate without it. *Saving* is the nodes' processor time for one call without the
shortcut, over the time with it. *Bytes* is the same ratio for all traffic on loopback, where it was counted.
All are medians of the rounds, with their spread. Nodes and load share the cores.
A shortcut needs a saving of ${SAVING_MIN} in time or in bytes ([the rule](../../docs/internals/architecture.md#shortcuts)).

${sections.join('\n')}`
}

module.exports = { markdownOf, merged, rowOf }
