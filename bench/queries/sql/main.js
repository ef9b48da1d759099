/**
 * What SQL costs, against three real processes on loopback, of which one keeps a view: the time to
 * fill the view, its memory, queries, the time from a write to a subscriber's event, and what the
 * node's other requests notice. The same work runs on a local SQLite file if python3 is installed.
 *
 *   npm run bench -- sql [--rows 100000,1000000] [--small] [--json] [--out bench/results/sql]
 *
 * Neither side syncs its writes. A missing row or event fails the run.
 */
const { spawn, spawnSync } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../../packages/client')
const { cpuMicros } = require('../../common/cpu-time')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { freePorts, stop } = require('../../common/processes')
const { writeResults } = require('../../common/write-results')

const { values } = parseArgs({
  options: {
    rows: { type: 'string' },
    small: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    out: { type: 'string' },
  },
})
const sizes = (values.rows ?? (values.small ? '1000' : '100000,1000000')).split(',').map(Number)
const MANY = values.small ? 20 : 1_000
const WRITES = values.small ? 20 : 500
const WRITE_EVERY_MS = 10
const WATCHED_MS = values.small ? 200 : 3_000
const ROWS_PER_USER = 10
const IN_FLIGHT = 256
const MIB = 2 ** 20
const launcher = resolve(__dirname, '../../../packages/cli/bin/cassio.js')

const SCHEMA = `CREATE TABLE items (
  id INTEGER PRIMARY KEY, user_id INTEGER, name TEXT, state TEXT, price REAL, version INTEGER
) STRICT;
CREATE INDEX items_by_user ON items (user_id);`
const UPDATE = 'UPDATE items SET version = ? WHERE id = ?'
const FOLLOWED = 'SELECT id, version FROM items WHERE user_id = ?'
const ENDLESS = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n'
const QUERIES = {
  'SELECT by key': { sql: 'SELECT * FROM items WHERE id = ?', count: WRITES },
  'join, 100 rows': {
    sql: 'SELECT a.name, b.price FROM items a JOIN items b USING (user_id) WHERE a.user_id = ?',
    count: WRITES,
  },
  'GROUP BY over all rows': { sql: 'SELECT state, sum(price) FROM items GROUP BY state', count: 3 },
}

async function main() {
  const machine = describeMachine(tmpdir())
  const results = []
  for (const rows of sizes) {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
    try {
      results.push({ rows, node: await measure(rows, directory), file: onFile(rows, directory) })
    } finally {
      rmSync(directory, { recursive: true, force: true })
    }
  }
  const report = { machine, subscribers: MANY, writes: WRITES, results }
  console.log(values.json ? JSON.stringify(report) : render(report))
  if (values.out === undefined) return
  writeResults(resolve(values.out), `# SQL\n\n${render(report)}\n`, JSON.stringify(report))
}

async function measure(rows, directory) {
  const members = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const start = (i) => {
    const place = [
      '--listen',
      members[i],
      '--members',
      members.join(),
      '--data',
      join(directory, `${i}`),
    ]
    const settings = ['--sync', 'none', '--log-level', 'error', '--anti-entropy', 'false']
    settings.push('--sql-bytes-max', '1GiB')
    const stdio = ['ignore', 'ignore', 'inherit']
    return spawn(process.execPath, [launcher, 'node', ...place, ...settings], { stdio })
  }
  const children = members.map((_, i) => start(i))
  const limits = { connectTimeoutMs: 60_000, timeoutMs: 300_000 }
  const client = new CassioClient({ contactPoints: [members[0]], ...limits })
  try {
    // The schema opens a view. A restart closes it, so that the rows are loaded without one.
    const first = new CassioClient({ contactPoints: [members[0]], ...limits })
    await first.connect()
    await first.sql.applySchema(SCHEMA)
    await first.disconnect()
    await stop(children[0])
    children[0] = start(0)
    await client.connect()
    return await measureNode(client, children[0].pid, members[0], rows)
  } finally {
    await client.disconnect()
    await Promise.all(children.map((child) => stop(child)))
  }
}

async function measureNode(client, pid, address, rows) {
  const users = rows / ROWS_PER_USER
  const setRow = (id, version) => {
    const row = { id, user_id: id % users, name: `item ${id}`, state: 'new' }
    return client.set(`sql/items/${id}`, { ...row, price: (id % 1_000) + 0.5, version })
  }
  const cpuOf = async (work) => {
    const before = cpuMicros(pid)
    await work()
    return cpuMicros(pid) - before
  }
  const rewritten = Math.min(rows, 20_000)
  const rewrite = async (version, hasView) => {
    await forAll(rewritten, (id) => setRow(id, version))
    const behind = 'SELECT 1 FROM items WHERE id < ? AND version != ? LIMIT 1'
    while (hasView && (await client.sql.query(behind, [rewritten, version])).length > 0) {
      await sleep(100)
    }
  }
  const costs = async (version, hasView) => ({
    readMs: await readsDuring(address, sleep(WATCHED_MS)),
    idleShare: (await cpuOf(() => sleep(WATCHED_MS))) / WATCHED_MS / 10,
    bytes: residentBytes(pid),
    writeMicros: (await cpuOf(() => rewrite(version, hasView))) / rewritten,
  })
  await forAll(rows, (id) => setRow(id, 0))
  await client.repair()
  const without = await costs(-1, false)
  const fillMs = await timeOf(async () => {
    const [{ count }] = await client.sql.query('SELECT count(*) AS count FROM items')
    if (count !== rows) throw new Error(`the view has ${count} of ${rows} rows`)
  })
  const withView = await costs(-2, true)
  const { bytes: tableBytes } = await client.sql.state()
  const queries = {}
  for (const [name, { sql, count }] of Object.entries(QUERIES)) {
    const times = []
    for (let i = 0; i < count; i += 1) {
      times.push(await timeOf(() => client.sql.queryValues(sql, sql.includes('?') ? [i] : [])))
    }
    queries[name] = percentiles(times).median
  }
  const endless = client.sql.query(ENDLESS, [], { timeoutMs: WATCHED_MS }).catch((error) => {
    if (error.code !== 'CASSIO_TIMEOUT') throw error
  })
  const busyReadMs = await readsDuring(address, endless)
  let version = 0
  const update = (id) => client.sql.write([UPDATE, [++version, id]])
  const events = {
    one: await eventTimes(client, 1, 1, update),
    oneBySet: await eventTimes(client, 1, 1, (id) => setRow(id, ++version)),
    many: await eventTimes(client, MANY, MANY, update),
    same: await eventTimes(client, MANY, 1, update),
  }
  return { fillMs, tableBytes, without, withView, busyReadMs, queries, events }
}

/**
 * Times writes, one after the other, from their start until all of their subscribers have the event.
 * @param queries How many different parameters the subscribers have.
 */
async function eventTimes(client, subscribers, queries, write) {
  const all = Array.from({ length: subscribers }, (_, i) =>
    client.sql.subscribe(FOLLOWED, [i % queries]),
  )
  await Promise.all(all.map((each) => each.next()))
  const times = []
  for (let i = 0; i < WRITES; i += 1) {
    const id = i % queries
    const concerned = queries === 1 ? all : [all[id]]
    const paced = sleep(WRITE_EVERY_MS)
    const told = Promise.all(concerned.map((each) => each.next()))
    const [ms] = await Promise.all([timeOf(() => told), write(id)])
    if ((await told).some(({ value }) => value.row.id !== id)) throw new Error('a wrong event')
    times.push(ms)
    await paced
  }
  for (const each of all) each.close()
  return percentiles(times)
}

/** Times plain reads through one node, by HTTP, until `work` has ended. */
async function readsDuring(address, work) {
  let isOver = false
  const over = work.finally(() => {
    isOver = true
  })
  const times = []
  const read = async () => (await fetch(`http://${address}/v1/keys/sql/items/1`)).arrayBuffer()
  while (!isOver) times.push(await timeOf(read))
  await over
  return percentiles(times)
}

function onFile(rows, directory) {
  const settings = {
    path: join(directory, 'local.db'),
    rows,
    users: rows / ROWS_PER_USER,
    schema: SCHEMA,
    queries: QUERIES,
    update: UPDATE,
    followed: FOLLOWED,
    writes: WRITES,
    subscribers: [1, MANY],
  }
  const script = join(__dirname, 'local_sqlite.py')
  const { status, stdout, stderr, error } = spawnSync('python3', [script, JSON.stringify(settings)])
  if (status !== 0) return void console.error(`no local SQLite: ${error?.message ?? stderr}`)
  const { events, ...figures } = JSON.parse(stdout)
  return { ...figures, events: { one: percentiles(events[1]), many: percentiles(events[MANY]) } }
}

async function forAll(count, run) {
  let next = 0
  const caller = async () => {
    while (next < count) await run(next++)
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller))
}

async function timeOf(work) {
  const startedMs = performance.now()
  await work()
  return performance.now() - startedMs
}

function percentiles(times) {
  const sorted = [...times].sort((a, b) => a - b)
  return { median: sorted[sorted.length >> 1], p99: sorted[Math.floor(sorted.length * 0.99)] }
}

function residentBytes(pid) {
  return Number(spawnSync('ps', ['-o', 'rss=', '-p', `${pid}`]).stdout) * 1024
}

function render({ machine, results }) {
  const { cpu, cores, system, node, load, at, commit } = machine
  const ms = (each) => (each === undefined ? '–' : `${number(each)} ms`)
  const spread = (each) => (each === undefined ? '–' : `${number(each.median)} / ${ms(each.p99)}`)
  const mib = (bytes) => (bytes === undefined ? '–' : `${whole(bytes / MIB)} MiB`)
  const many = `${whole(MANY)} subscribers`
  const compared = [
    ['fill the view; insert into the file', (side) => ms(side?.fillMs)],
    ['size of the table', (side) => mib(side?.tableBytes ?? side?.bytes)],
    ...Object.keys(QUERIES).map((name) => [name, (side) => ms(side?.queries[name])]),
    ['UPDATE to event, 1 subscriber', (side) => spread(side?.events.one)],
    ['set() of the key to event, 1 subscriber', (side) => spread(side?.events.oneBySet)],
    [`UPDATE to event, ${many}, each of other rows`, (side) => spread(side?.events.many)],
    [`UPDATE to the last event, ${many} of that row`, (side) => spread(side?.events.same)],
  ]
  const costs = [
    ['resident memory', (cost) => mib(cost.bytes)],
    ['processor while idle', (cost) => `${number(cost.idleShare)} %`],
    ['processor for each set() of a row', (cost) => `${number(cost.writeMicros)} µs`],
    ['read of a key by HTTP', (cost) => spread(cost.readMs)],
    ['the same during an endless query', (cost) => spread(cost.busyReadMs)],
  ]
  const tableOf = (figures, titles, sidesOf) =>
    table(
      [
        'figure',
        ...results.flatMap(({ rows }) => titles.map((title) => `${whole(rows)} rows, ${title}`)),
      ],
      figures.map(([name, show]) => [name, ...results.flatMap((each) => sidesOf(each).map(show))]),
    )
  return [
    `${cores} x ${cpu}, ${system}, Node ${node}; load ${load} at the start; ${at}, ${commit}`,
    `3 nodes without sync, through the SDK; SQLite ${results[0].file?.version ?? '–'} in Python, with WAL and without sync. A file sends no events: there each subscriber runs its query again. One time is a median, two are median / p99.`,
    tableOf(compared, ['node', 'file'], (each) => [each.node, each.file]),
    'What the view costs its node:',
    tableOf(costs, ['no view', 'view'], ({ node: { without, withView, busyReadMs } }) => [
      without,
      { ...withView, busyReadMs },
    ]),
  ].join('\n\n')
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
