/**
 * The bytes that a node reads for a scan of a prefix that has ten keys, or none, among 104 MB. Each
 * scan has another prefix. The outlines fit into the block cache of a store with 10 MiB; with 4 MiB
 * they do not.
 *
 *   npm run bench -- sparse-scans [--mb 104] [--memory-mib 10,4] [--repository DIR]
 *     [--small] [--json] [--out bench/results/sparse-scans]
 *
 * It needs Linux. Bytes include the request, and are exact on a busy machine too. A scan that finds
 * another number of keys fails the run.
 */
const { tmpdir } = require('node:os')
const { FilledNode } = require('../common/filled-node')
const { CHOICES } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { table, whole } = require('../common/markdown')
const { keyOf } = require('../common/orders')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  mb: { type: 'string' },
  'memory-mib': { type: 'string', default: '10,4' },
  small: { type: 'boolean', default: false },
})
const MB = Number(flags.mb ?? (flags.small ? 0.5 : 104))
const FILLING_MIB = 64
const tenKeys = (i) => keyOf(i).slice(0, -1)
const STEPS = [
  { name: 'ten keys, the first scan', scans: 1, keys: 10, prefixOf: tenKeys },
  { name: 'ten keys, the next ten scans', scans: 10, keys: 10, prefixOf: tenKeys },
  { name: 'no key', scans: 10, keys: 0, prefixOf: (i) => `${tenKeys(i).slice(0, -3)}-` },
]

async function measure(filled, { name, scans, keys, prefixOf }, seed) {
  const picks = CHOICES.uniform(scans, filled.keys - 10, seed)
  const cost = await filled.cost(scans, 1, async (i) => {
    let found = 0
    for await (const _ of filled.client.scan({ prefix: prefixOf(picks[i]) })) found += 1
    if (found !== keys) throw new Error(`${prefixOf(picks[i])}: ${found} keys instead of ${keys}`)
  })
  return { name, ...cost }
}

function render({ machine, results }) {
  const head = machineLine(machine)
  const rows = results.map(({ memoryMib, name, readBytes, cpuMicros }) => [
    `${memoryMib} MiB of memory: ${name}`,
    whole(readBytes),
    whole(cpuMicros / 1_000),
  ])
  return `${head}; ${MB} MB of data\n\n${table(['scan', 'bytes read', 'ms of CPU'], rows)}\n`
}

FilledNode.use(flags.repository, async (filled) => {
  const report = { machine: describeMachine(tmpdir()), results: [] }
  await filled.start(FILLING_MIB)
  await filled.fill(MB * 1e6)
  for (const memoryMib of flags['memory-mib'].split(',').map(Number)) {
    await filled.start(memoryMib)
    for (const [i, step] of STEPS.entries()) {
      report.results.push({ memoryMib, ...(await measure(filled, step, i + 1)) })
    }
  }
  printReport(flags, render(report), report)
}).catch(fail)
