/**
 * Secondary indexes on one node, beside Cassandra's SAI: the server's processor time for inserts
 * with three indexes, and for queries among a million rows. Every answer's rows are counted.
 *
 *   npm run bench -- indexes [--rows 1000000] [--seconds 15] [--alone] [--small]
 *     [--out bench/results/indexes] [--json]
 *   npm run bench -- indexes --churn 30 [--rows 100000] [--rate 1000]
 *
 * --churn: for this many minutes, our node alone has an indexed status column overwritten. Its disk
 * use and the time of queries should stay flat. It needs Linux; --small and --alone need no peer.
 */
// @ts-check
const { tmpdir } = require('node:os')
const { describeMachine } = require('../../common/machine')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')
const cassandra = require('../../peers/cassandra')
const cassio = require('../../peers/cassio')
const { withServers } = require('../../peers/launch')
const { churn } = require('./churn')
const { compare } = require('./compare')
const { openSide } = require('./side')

/** @type {Record<string, any>} */
const flags = readFlags({
  rows: { type: 'string' },
  seconds: { type: 'string', default: '15' },
  churn: { type: 'string' },
  rate: { type: 'string', default: '1000' },
  alone: { type: 'boolean', default: false },
  small: { type: 'boolean', default: false },
})

async function main() {
  const machine = describeMachine(tmpdir())
  const rows = Number(flags.rows ?? (flags.small ? 2_000 : flags.churn ? 100_000 : 1_000_000))
  const ours = { name: 'Cassiopeia', peer: cassio, nodes: 1, sync: 'periodic' }
  const peers = flags.small || flags.alone || flags.churn ? [] : [cassandra]
  const advice = await peers[0]?.unavailable()
  if (advice !== undefined) fail(`Cassandra cannot run: ${advice}`)
  const wanted = [ours, ...peers.map((peer) => ({ name: 'Cassandra', peer, nodes: 1, heap: '4G' }))]
  const { text, ...figures } = await withServers(wanted, async (/** @type {any[]} */ servers) => {
    const sides = await Promise.all(servers.map(openSide))
    try {
      if (!flags.churn) return await compare(sides, rows, flags.small ? 0.1 : Number(flags.seconds))
      const [side] = /** @type {[import('./side').Side]} */ (sides)
      return await churn(side, rows, Number(flags.churn), Number(flags.rate))
    } finally {
      for (const { connection } of sides) connection.close()
    }
  })
  const command = `npm run bench -- indexes${flags.churn ? ` --churn ${flags.churn}` : ''}`
  const markdown = `# Indexes\n\n\`${command}\`. ${machineLine(machine)}.\n\n${text}\n`
  printReport(flags, markdown, { machine, rows, ...figures })
}

main().catch(fail)
