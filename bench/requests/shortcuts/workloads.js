/** For each shortcut, the work that it was made for. */
const { performance } = require('node:perf_hooks')
const { setTimeout: sleep } = require('node:timers/promises')
const { forEachNumber } = require('../../common/cql-nodes')
const { until } = require('../../cluster/members/cluster')
const { throttle } = require('../overload/throttle')

const KIB = 1024
const TWO_KEYS = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])"
const ONE_KEY = "return redis.call('INCR', KEYS[1])"
/** Like BullMQ's scripts, it learns the names of keys from other keys. */
const CHAIN = `local key = KEYS[1]
  for i = 1, 8 do key = redis.call('GET', key) end
  return redis.call('INCR', 'n')`
const FIELD_CHAIN = `local field = ARGV[1]
  for i = 1, 8 do field = redis.call('HGET', KEYS[1], field) end
  return field`
const FIELDS = 50_000
const PERIODIC = ['--sync', 'periodic']
const nodesText = (nodes) => (nodes === 1 ? 'one node' : `${nodes} nodes`)

/** Callers that each make one call after the other. @param weight Requests in one call. */
function loop(callers, call, weight = 1) {
  let serial = 0
  return async (ms) => {
    const untilMs = performance.now() + ms
    const counts = { done: 0, failed: 0 }
    const onDone = () => {
      counts.done += weight
    }
    const onError = (error) => {
      if (error.applied === undefined) throw error
      counts.failed += weight
    }
    const work = async (_, caller) => {
      do await call(serial++, caller).then(onDone, onError)
      while (performance.now() < untilMs)
    }
    await Promise.all(Array.from({ length: callers }, work))
    return counts
  }
}

/** Makes a large hash, in which each field names another one. */
function fillChains(_, side) {
  const fields = Array.from({ length: FIELDS }, (_, i) => [i, (i + 1) % FIELDS])
  return side.redis().hset('hash', Object.fromEntries(fields))
}

/** Makes the large hashes h0, h1, …, with the fields 0 to 99 of 100 bytes each. */
async function fillHashes(side, count) {
  const redis = side.redis()
  const fields = Array.from({ length: 100 }, (_, field) => [field, 'v'.repeat(100)]).flat()
  for (let i = 0; i < count; i += 1) await redis.hset(`h${i}`, ...fields)
}

/** Calls of one SDK client. */
function bySdk(what, { nodes, callers, flags, fill }, call) {
  const prepare = async (side) => {
    const client = await side.sdk()
    await fill?.(client, side)
    return loop(callers, (serial, caller) => call(client, serial, caller))
  }
  return { what: `${what}; SDK, ${callers} at a time, ${nodesText(nodes)}`, nodes, flags, prepare }
}

/** Commands of Redis clients with a connection each, to the first node unless `isSpread`. */
function byRedis(what, { nodes, callers, flags, fill, isSpread }, call) {
  const prepare = async (side) => {
    const clients = Array.from({ length: callers }, (_, i) => side.redis(isSpread ? i : 0))
    await fill?.(await side.sdk(), side)
    return loop(callers, (serial, caller) => call(clients[caller], serial, caller))
  }
  const where = isSpread ? `through all ${nodes} nodes` : nodesText(nodes)
  return { what: `${what}; Redis, ${callers} at a time, ${where}`, nodes, flags, prepare }
}

/** Requests that are encoded beforehand: the work of a client would hide what one node gains. */
function pipelined(verb, valueBytes, depth) {
  const what = `${verb} of ${valueBytes < KIB ? `${valueBytes} B` : `${valueBytes / KIB} KiB`}`
  const prepare = async (side) => {
    const keys = Math.min(side.keys * 4, Math.floor((side.keys * KIB) / valueBytes) + 1)
    const value = 'v'.repeat(valueBytes)
    if (verb === 'GET') await stored(keys, valueBytes)(await side.sdk())
    const words = (key) => (verb === 'GET' ? [verb, key] : [verb, key, value])
    const request = (_, i) => encode(words(`k${(i * 7_919) % keys}`))
    const all = Array.from({ length: keys }, request)
    const chunks = Array.from({ length: Math.ceil(keys / depth) }, (_, chunk) =>
      Buffer.from(
        Array.from({ length: depth }, (_, i) => all[(chunk * depth + i) % keys]).join(''),
      ),
    )
    const answer = verb === 'GET' ? `$${valueBytes}\r\n${value}\r\n` : '+OK\r\n'
    const sockets = Array.from({ length: 16 }, () => side.socket())
    const call = (serial, caller) =>
      sockets[caller](chunks[serial % chunks.length], answer.length * depth)
    return loop(sockets.length, call, depth)
  }
  const how = `Redis, 16 pipelines of ${depth}, one node, sync periodic`
  return {
    what: `${what}; ${how}`,
    nodes: 1,
    flags: [...PERIODIC, '--value-bytes-max', '16MiB'],
    prepare,
  }
}

/** Like `pipelined`, for any command whose answers all have this size. */
function pipelinedWords(what, answerBytes, wordsOf, fill) {
  const depth = 16
  const prepare = async (side) => {
    await fill?.(side)
    const chunk = (_, first) =>
      Buffer.from(Array.from({ length: depth }, (_, i) => encode(wordsOf(first, i))).join(''))
    const chunks = Array.from({ length: Math.ceil(side.keys / depth) }, chunk)
    const sockets = Array.from({ length: 16 }, () => side.socket())
    const call = (serial, caller) =>
      sockets[caller](chunks[serial % chunks.length], answerBytes * depth)
    return loop(sockets.length, call, depth)
  }
  const how = `Redis, 16 pipelines of ${depth}, one node, sync periodic`
  return { what: `${what}; ${how}`, nodes: 1, flags: PERIODIC, prepare }
}

/** Creates the table `bench.rows`, and returns a connection. */
async function withTable(side, columns) {
  const connection = await side.cql()
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
  await connection.query(`CREATE KEYSPACE bench WITH replication = ${replication}`)
  await connection.query(`CREATE TABLE bench.rows (${columns})`)
  return connection
}

const besideDeletes = {
  what: 'SELECT of a row beside 2,000 deletes of ranges; CQL, 4 at a time, one node',
  nodes: 1,
  flags: PERIODIC,
  async prepare(side) {
    const connection = await withTable(side, 'p int, c int, PRIMARY KEY (p, c)')
    await connection.query('INSERT INTO bench.rows (p, c) VALUES (0, 0)')
    await forEachNumber(0, 2_000, 256, (n) =>
      connection.query(`DELETE FROM bench.rows WHERE p = 0 AND c > ${n} AND c <= ${n + 1}`),
    )
    return loop(4, () => connection.execute('SELECT c FROM bench.rows WHERE p = 0 AND c = 0', []))
  },
}

const byIndex = {
  what: 'SELECT of one among 2,000 rows by an index; CQL, 4 at a time, one node',
  nodes: 1,
  flags: PERIODIC,
  async prepare(side) {
    const connection = await withTable(side, 'k int PRIMARY KEY, v int')
    await connection.query('CREATE INDEX ON bench.rows (v)')
    await forEachNumber(0, 2_000, 256, (n) =>
      connection.query(`INSERT INTO bench.rows (k, v) VALUES (${n}, ${n})`),
    )
    return loop(4, () => connection.execute('SELECT k FROM bench.rows WHERE v = 7', []))
  },
}

const rowsByKey = {
  what: 'SELECT of 100 B by key; CQL, 256 at a time, one node, sync periodic',
  nodes: 1,
  flags: PERIODIC,
  async prepare(side) {
    const connection = await withTable(side, 'key text PRIMARY KEY, value blob')
    const keys = Array.from({ length: side.keys }, (_, i) => Buffer.from(`k${i}`))
    const value = Buffer.alloc(100, 'v')
    await forEachNumber(0, keys.length, 256, (n) =>
      connection.execute('INSERT INTO bench.rows (key, value) VALUES (?, ?)', [keys[n], value]),
    )
    const select = 'SELECT value FROM bench.rows WHERE key = ?'
    return loop(256, (serial) => connection.execute(select, [keys[(serial * 7_919) % keys.length]]))
  },
}

function encode(words) {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}

/** Stores the keys k0, k1, … */
function stored(keys, valueBytes) {
  const value = 'v'.repeat(valueBytes)
  return async (client) => {
    for (let from = 0; from < keys; from += 1_000) {
      const length = Math.min(1_000, keys - from)
      await client.setMany(Array.from({ length }, (_, i) => [`k${from + i}`, value]))
    }
  }
}

const raiseHot = (client, _, caller) =>
  client.transaction(async (transaction) => {
    transaction.set('hot', ((await transaction.get('hot')) ?? 0) + 1)
    transaction.set(`own${caller}`, 1)
  })

/** Each round adds a node, which gets a replica of every key. */
const moving = (factor) => ({
  what: `${30 * factor} MB to a new node`,
  nodes: 1,
  roundsMax: 2,
  async prepare(side) {
    const client = await side.sdk()
    await stored(side.keys * factor, KIB)(client)
    return async () => {
      const address = await side.cluster.join(side.flags)
      const request = { add: [address], replicationFactor: side.cluster.nodes.size }
      const change = () => client.members({ action: 'change', change: request })
      const { epoch } = await until('the node is added', change, { everyMs: 20, withinMs: 60_000 })
      const isDone = (status) => status.epoch >= epoch && status.move === null
      while (!isDone(await client.status(side.addresses[0]))) await sleep(50)
      return { done: side.keys, failed: 0 }
    }
  },
})

const WORKLOADS = {
  'coordinator.read-at-hand': pipelined('GET', 100, 16),
  'coordinator.votes': bySdk(
    'get of 64 KiB',
    { nodes: 3, callers: 32, fill: stored(200, 64 * KIB) },
    (client, serial) => client.get(`k${serial % 200}`),
  ),
  'log.inline-syncs': bySdk('set', { nodes: 1, callers: 1 }, (client, serial) =>
    client.set(`k${serial % 20_000}`, 'v'.repeat(100)),
  ),
  'paxos.busy-keys': byRedis('INCR of one key', { nodes: 3, callers: 1 }, (redis) =>
    redis.incr('n'),
  ),
  'paxos.cell-differences': byRedis(
    'SETRANGE in a string of 256 KiB',
    { nodes: 3, callers: 1, fill: stored(1, 256 * KIB) },
    (redis, serial) => redis.setrange('k0', 0, serial),
  ),
  // The rounds of a busy key have no prepare, in which replicas would return its cell.
  'paxos.known-cells': byRedis(
    'SETRANGE in 20 strings of 100 KiB, with prepares',
    {
      nodes: 3,
      callers: 1,
      flags: ['--shortcuts-off', 'paxos.busy-keys'],
      fill: stored(20, 100 * KIB),
    },
    (redis, serial) => redis.setrange(`k${serial % 20}`, 0, serial),
  ),
  'paxos.idle-keys': byRedis(
    'a refused SET NX of a key that was busy',
    { nodes: 3, callers: 1 },
    (redis, serial) => (serial % 20 === 0 ? redis.incr('n') : redis.set('n', 0, 'NX')),
  ),
  'paxos.immediate-changes': pipelinedWords(
    'SETRANGE of many keys',
    ':1\r\n'.length,
    (chunk, i) => [...['SETRANGE', `k${chunk}.${i}`, '0', 'v']],
  ),
  'paxos.leaders': {
    what: 'increment of one key; 6 SDK clients, 24 at a time, 3 nodes',
    nodes: 3,
    async prepare(side) {
      const clients = await Promise.all(Array.from({ length: 6 }, () => side.sdk()))
      return loop(24, (_, caller) => clients[caller % 6].increment('n'))
    },
  },
  'paxos.sole-replica': bySdk(
    'increment of many keys',
    { nodes: 1, callers: 64 },
    (client, serial) => client.increment(`n${serial % 10_000}`),
  ),
  'transactions.batches': byRedis('a script on two hot keys', { nodes: 3, callers: 24 }, (redis) =>
    redis.eval(TWO_KEYS, 2, 'a', 'b'),
  ),
  'transactions.pass-on': byRedis(
    'a MULTI on two hot keys',
    { nodes: 3, callers: 24, isSpread: true },
    (redis) => redis.multi().incr('a').incr('b').exec(),
  ),
  'transactions.read-at-hand': byRedis(
    'a script that follows a chain of eight keys',
    {
      nodes: 3,
      callers: 1,
      fill: (client) => client.setMany(Array.from({ length: 8 }, (_, i) => [`c${i}`, `c${i + 1}`])),
    },
    (redis) => redis.eval(CHAIN, 1, 'c0'),
  ),
  'transactions.single-key': byRedis(
    'a script on one key',
    { nodes: 3, callers: 8 },
    (redis, serial) => redis.eval(ONE_KEY, 1, `n${serial % 1_000}`),
  ),
  'transactions.sole-commit': byRedis(
    'a script on two keys of its own',
    { nodes: 1, callers: 8 },
    (redis, _, caller) => redis.eval(TWO_KEYS, 2, `a${caller}`, `b${caller}`),
  ),
  'redis.batches': pipelinedWords(
    'SETRANGE of one key in each pipeline',
    ':1\r\n'.length,
    (chunk) => [...['SETRANGE', `k${chunk}`, '0', 'v']],
  ),
  'collections.guesses': byRedis(
    'a script that follows a chain of eight fields of a large hash',
    { nodes: 3, callers: 1, fill: fillChains },
    (redis, serial) => redis.eval(FIELD_CHAIN, 1, 'hash', (serial * 7_919) % FIELDS),
  ),
  'collections.known-elements': byRedis(
    'HINCRBY of a few fields of 16 large hashes',
    { nodes: 3, callers: 16, flags: PERIODIC, fill: (_, side) => fillHashes(side, 16) },
    (redis, serial, caller) => redis.hincrby(`h${caller}`, `n${serial % 4}`, 1),
  ),
  'collections.sole-writes': pipelinedWords(
    'HSET of 256 large hashes',
    ':0\r\n'.length,
    (chunk, i) => ['HSET', `h${(chunk * 16 + i) % 256}`, `${chunk % 100}`, `${chunk}`.padEnd(100)],
    (side) => fillHashes(side, 256),
  ),
  'collections.kept-values': bySdk(
    'get of a list of 1,000 elements',
    {
      nodes: 1,
      callers: 1,
      fill: (_, side) => side.redis().rpush('list', ...Array(1_000).fill('x'.repeat(100))),
    },
    (client) => client.get('list', { valueEncoding: 'stored' }),
  ),
  'redis.known-replies': byRedis(
    'LRANGE of the first 100 of 2,000 elements',
    {
      nodes: 1,
      callers: 16,
      fill: (_, side) => side.redis().rpush('list', ...new Array(2_000).fill('v'.repeat(100))),
    },
    (redis) => redis.lrangeBuffer('list', 0, 99),
  ),
  'redis.lent-values': pipelined('GET', 8 * KIB * KIB, 1),
  'redis.plain-requests': pipelined('GET', 100, 16),
  'tables.filters': besideDeletes,
  'tables.indexes': byIndex,
  'tables.row-by-key': rowsByKey,
  'moves.copy': moving(1),
  'moves.ingest': moving(10),
  'client.replica-routing': bySdk(
    'get with one replica of each key',
    { nodes: 3, callers: 256, flags: ['--rf', '1'], fill: stored(1_000, 100) },
    (client, serial) => client.get(`k${serial % 1_000}`),
  ),
  'client.write-affinity': {
    what: 'set of 500 keys; 8 SDK clients, 1,024 at a time, 3 nodes with a tenth of a core each',
    nodes: 3,
    async prepare(side) {
      const clients = await Promise.all(Array.from({ length: 8 }, () => side.sdk()))
      const anyKey = () => `k${Math.floor(Math.random() * 500)}`
      const run = loop(1_024, (serial, caller) => clients[caller % 8].set(anyKey(), serial))
      const pids = [...side.cluster.nodes.values()].map(({ pid }) => pid)
      return (ms) => run(ms).finally(throttle(pids, 0.1, { countsUsage: true }))
    },
  },
  'client.merged-writes': bySdk('sets of one key', { nodes: 3, callers: 64 }, (client, serial) =>
    client.set('hot', serial),
  ),
  'client.chains': bySdk('increments of one key', { nodes: 3, callers: 64 }, (client) =>
    client.increment('hot'),
  ),
  'client.chained-plain-calls': bySdk(
    'increments, sets and gets of one key',
    { nodes: 3, callers: 64 },
    (client, serial) => {
      if (serial % 2 === 0) return client.increment('hot')
      return serial % 4 === 1 ? client.set('hot', 0) : client.get('hot')
    },
  ),
  'client.gets-among-updates': bySdk(
    'updates and gets of one key',
    { nodes: 3, callers: 64 },
    (client, serial) => (serial % 2 === 0 ? client.update('hot', () => serial) : client.get('hot')),
  ),
  'client.shared-reads': bySdk(
    'transactions that read the same two keys',
    { nodes: 3, callers: 64 },
    (client) =>
      client.transaction((transaction) =>
        Promise.all([transaction.get('a'), transaction.get('b')]),
      ),
  ),
  'client.transaction-groups': bySdk(
    'transactions on one hot key',
    { nodes: 3, callers: 32 },
    raiseHot,
  ),
}

module.exports = { WORKLOADS }
