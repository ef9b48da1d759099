/**
 * The bytes that a node reads for a GET of a random key, with 10, 100 and 1,000 times more data
 * than `--memory-bytes-max`. The node is filled with more memory, and then started with 1 MiB.
 *
 *   npm run bench -- cold-gets [--multiples 10,100,1000] [--memory-mib 1] [--repository DIR]
 *     [--small] [--json] [--out bench/results/cold-gets]
 *
 * It needs Linux. Bytes include the request, and are exact on a busy machine too. Every value that
 * is read is checked.
 */
const { tmpdir } = require('node:os')
const { FilledNode } = require('../common/filled-node')
const { CHOICES } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { table, whole } = require('../common/markdown')
const { jsonOf, keyOf } = require('../common/orders')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  multiples: { type: 'string' },
  'memory-mib': { type: 'string', default: '1' },
  small: { type: 'boolean', default: false },
})
const MEMORY_MIB = Number(flags['memory-mib'])
const FILLING_MIB = Math.max(256, MEMORY_MIB)
const GETS = flags.small ? 50 : 3_000

async function measure(filled, multiple) {
  await filled.start(FILLING_MIB)
  await filled.fill(multiple * MEMORY_MIB * 2 ** 20)
  await filled.start(MEMORY_MIB)
  const gets = (seed) => {
    const picks = CHOICES.uniform(GETS, filled.keys, seed)
    return filled.cost(GETS, 10, async (i) => {
      const value = await filled.client.get(keyOf(picks[i]))
      if (String(value) !== jsonOf(picks[i])) throw new Error(`${keyOf(picks[i])}: a wrong value`)
    })
  }
  await gets(1)
  return { multiple, keys: filled.keys, ...(await gets(2)) }
}

function render({ machine, results }) {
  const head = `${machineLine(machine)}; ${MEMORY_MIB} MiB of memory`
  const rows = results.map((row) =>
    [row.multiple, row.keys, row.readBytes, row.cpuMicros].map(whole),
  )
  const titles = ['data over memory', 'keys', 'bytes read for a GET', 'µs of CPU']
  return `${head}\n\n${table(titles, rows)}\n`
}

FilledNode.use(flags.repository, async (filled) => {
  const report = { machine: describeMachine(tmpdir()), results: [] }
  for (const multiple of (flags.multiples ?? (flags.small ? '1' : '10,100,1000')).split(',')) {
    report.results.push(await measure(filled, Number(multiple)))
  }
  printReport(flags, render(report), report)
}).catch(fail)
