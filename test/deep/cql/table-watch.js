/**
 * Writes 20,000 rows by `client.cql` to three real nodes while a watch follows them, kills the
 * watch's node with SIGKILL, and starts it again. Every row must come as an event, without a gap.
 *
 *   node test/deep/cql/table-watch.js
 */
const assert = require('node:assert/strict')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { CassioClient } = require('../../../packages/client')
const { startNodes, until, withServer } = require('./servers')

const ROWS = 20_000
const BURST = 250
/** The writer stays this close to the watch, since a reader that is too slow gets a gap. */
const LEAD_ROWS = 2_000

async function check(server, { cql }) {
  await cql.execute('CREATE TABLE t (p int, c int, v text, PRIMARY KEY (p, c))')
  const watch = cql.watch('t')
  await watch.started
  const seen = new Set()
  const counts = { row: 0, partition: 0, gap: 0 }
  const follow = async () => {
    for await (const { type, row, reason } of watch) {
      counts[type] += 1
      assert.notEqual(type, 'gap', reason)
      if (row?.v === `v${row?.c}` && seen.add(row.c).size === ROWS) return
    }
  }
  const insert = (c) =>
    cql.execute('INSERT INTO t (p, c, v) VALUES (?, ?, ?)', [c % 1_000, c, `v${c}`], {
      isIdempotent: true,
    })
  const write = async () => {
    const victim = server.addresses.indexOf(watch.requests.node.address)
    for (let at = 0; at < ROWS; at += BURST) {
      const burst = Array.from({ length: BURST }, (_, i) => insert(at + i))
      if (at === ROWS / 4) burst.push(burst[0].then(() => server.kill(victim)))
      if (at === ROWS / 2) burst.push(server.restart(victim))
      await Promise.all(burst)
      await until('the watch follows', () => seen.size >= at - LEAD_ROWS)
    }
    await until('the watch has all rows', () => seen.size === ROWS)
  }
  await Promise.all([follow(), write()])
  assert.equal((await cql.execute('SELECT c FROM t')).rows.length, ROWS)
  console.log(`passed: ${ROWS} rows in ${counts.row} events, without a gap`)
}

const directory = mkdtempSync(join(tmpdir(), 'cassio-table-watch-'))
withServer(startNodes(directory, { nodes: 3 }), async (server) => {
  const client = new CassioClient({ contactPoints: server.addresses, timeoutMs: 60_000 })
  await client.connect()
  await check(server, client).finally(() => client.disconnect())
}).finally(() => rmSync(directory, { recursive: true, force: true }))
