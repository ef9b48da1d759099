/**
 * What a Node program would use for each system, behind one contract:
 * `connect(addresses, { consistency })` gives `set(key, value)`, `get(key)` and `close()`. Some also give
 * `increment(key)`, which counts whatever others do meanwhile, `take(key)`: it resolves once nobody else has the
 * lock of that name, with a function that gives it back, and `transfer(from, to)`, which moves one from a number to another.
 */
const { join } = require('node:path')

const WAIT_CONNECTIONS = 64
const LOCK_SECONDS = 30
const RETRY_MS_MAX = 64
/** Calls at a fixed rate pile up when a node is late, and are to be counted, not refused. */
const PATIENT = { timeoutMs: 30_000, inFlightMax: 100_000 }

async function cassio(contactPoints, options) {
  const { consistency, checkout = join(__dirname, '../../..'), limits = PATIENT } = options
  const { CassioClient } = require(join(checkout, 'packages/client'))
  const client = new CassioClient({ contactPoints, consistency, ...limits })
  await client.connect()
  return {
    set: (key, value) => client.set(key, value),
    get: (key) => client.get(key),
    increment: (key) => client.increment(key),
    async take(key) {
      const held = await client.coordination.lock(key)
      return () => held.release()
    },
    transfer: (from, to) =>
      client.transaction(async (t) => {
        const [had, has] = await Promise.all([t.get(from), t.get(to)])
        t.set(from, (had ?? 0) - 1)
        t.set(to, (has ?? 0) + 1)
      }),
    close: () => client.disconnect(),
  }
}

/** All commands of one turn of the event loop leave in one pipeline. */
async function redis(addresses) {
  const client = redisConnection(addresses, { enableAutoPipelining: true })
  await client.ping()
  return {
    set: (key, value) => client.set(key, value),
    get: (key) => client.get(key),
    close: () => client.disconnect(),
  }
}

/**
 * Each SET is followed by `WAIT 1`, so that it is on a replica before it counts. WAIT holds up its
 * whole connection, hence many of them, each for one call at a time.
 */
async function redisWait(addresses) {
  const idle = Array.from({ length: WAIT_CONNECTIONS }, () => redisConnection(addresses, {}))
  const connections = [...idle]
  const waiting = []
  const reader = await redis(addresses)
  await Promise.all(connections.map((connection) => connection.ping()))
  return {
    ...reader,
    async set(key, value) {
      const connection = idle.pop() ?? (await new Promise((resolve) => waiting.push(resolve)))
      const answers = await connection.pipeline().set(key, value).wait(1, 0).exec()
      const next = waiting.shift()
      if (next === undefined) idle.push(connection)
      else next(connection)
      checkReplicated(answers)
    },
    close() {
      reader.close()
      for (const connection of connections) connection.disconnect()
    },
  }
}

/**
 * The same promise for less: whoever knows Redis well gathers the SETs of a turn and lets one WAIT
 * stand for all of them.
 */
async function redisWaitGathered(addresses) {
  const connection = redisConnection(addresses, {})
  const reader = await redis(addresses)
  await connection.ping()
  let gathered
  const send = () => {
    const { pipeline, settle } = gathered
    gathered = undefined
    settle(pipeline.wait(1, 0).exec().then(checkReplicated))
  }
  return {
    ...reader,
    set(key, value) {
      if (gathered === undefined) {
        gathered = { pipeline: connection.pipeline() }
        gathered.done = new Promise((resolve) => {
          gathered.settle = resolve
        })
        setImmediate(send)
      }
      gathered.pipeline.set(key, value)
      return gathered.done
    },
    close() {
      reader.close()
      connection.disconnect()
    },
  }
}

function redisConnection([address], options) {
  const { Redis } = require('ioredis')
  const [host, port] = address.split(':')
  // The ceiling knows little more than GET and SET. For the speed of Redis neither matters.
  const plain = { protocol: 2, enableReadyCheck: false }
  return new Redis({ host, port: Number(port), ...plain, ...options })
}

function checkReplicated(answers) {
  for (const [error] of answers) if (error) throw error
  const [, replicas] = answers.at(-1)
  if (replicas < 1) throw new Error('WAIT 1 was answered without a replica')
}

async function etcd(addresses) {
  const { Etcd3 } = require('etcd3')
  const client = new Etcd3({ hosts: addresses.map((address) => `http://${address}`) })
  let lease
  const read = async (key) => {
    const { kvs } = await client.get(key).exec()
    return kvs.length === 0 ? [0, 0] : [Number(kvs[0].value), kvs[0].mod_revision]
  }
  return {
    set: (key, value) => client.put(key).value(value).exec(),
    get: (key) => client.get(key).string(),
    increment: (key) =>
      untilDone(async () => {
        const [count, revision] = await read(key)
        const next = client.put(key).value(String(count + 1))
        return (await client.if(key, 'Mod', '==', revision).then(next).commit()).succeeded
      }),
    // As its own lock does, but all locks of a process share a lease: one of its own for each would cost two calls more.
    async take(key) {
      lease ??= client.lease(LOCK_SECONDS).grant()
      const own = client
        .put(key)
        .value('held')
        .lease(await lease)
      await untilDone(async () => {
        return (await client.if(key, 'Create', '==', 0).then(own).commit()).succeeded
      })
      return () => client.delete().key(key).exec()
    },
    transfer: (from, to) =>
      untilDone(async () => {
        const [[had, revision], [has, other]] = await Promise.all([read(from), read(to)])
        const less = client.put(from).value(String(had - 1))
        const more = client.put(to).value(String(has + 1))
        const unchanged = client.if(from, 'Mod', '==', revision).and(to, 'Mod', '==', other)
        return (await unchanged.then(less, more).commit()).succeeded
      }),
    close: () => client.close(),
  }
}

async function cassandra(contactPoints, { consistency }) {
  const { Client, types } = require('cassandra-driver')
  const client = new Client({
    contactPoints,
    localDataCenter: 'datacenter1',
    keyspace: 'bench',
    protocolOptions: { port: Number(contactPoints[0].split(':')[1]) },
    queryOptions: { prepare: true, consistency: types.consistencies[consistency.toLowerCase()] },
    socketOptions: { readTimeout: 30_000 },
  })
  await client.connect()
  const insert = 'INSERT INTO cells (key, value) VALUES (?, ?)'
  const select = 'SELECT value FROM cells WHERE key = ?'
  const update = 'UPDATE cells SET value = ? WHERE key = ? IF value = ?'
  const remove = 'DELETE FROM cells WHERE key = ?'
  const serial = { prepare: true, consistency: types.consistencies.serial }
  return {
    set: (key, value) => client.execute(insert, [key, value]),
    get: async (key) => (await client.execute(select, [key])).first()?.value,
    increment: (key) =>
      untilDone(async () => {
        const value = (await client.execute(select, [key], serial)).first()?.value
        const change =
          value === undefined
            ? client.execute(`${insert} IF NOT EXISTS`, [key, '1'])
            : client.execute(update, [String(Number(value) + 1), key, value])
        return (await change).wasApplied()
      }),
    async take(key) {
      const own = `${insert} IF NOT EXISTS USING TTL ${LOCK_SECONDS}`
      await untilDone(async () => (await client.execute(own, [key, 'held'])).wasApplied())
      return () =>
        untilDone(async () => {
          await client.execute(`${remove} IF value = ?`, [key, 'held'])
          return true
        })
    },
    close: () => client.shutdown(),
  }
}

/** Again, after a random wait that grows, until a call says that it has come about: others were in the way. */
async function untilDone(attempt) {
  // Cassandra answers so when others were in the way for too long.
  const isCrowded = ({ message }) => /timeout/.test(message)
  const isDone = () =>
    attempt().catch((error) => {
      if (isCrowded(error)) return false
      throw error
    })
  for (let waitMs = 1; !(await isDone()); waitMs = Math.min(2 * waitMs, RETRY_MS_MAX)) {
    await new Promise((resolve) => setTimeout(resolve, waitMs * Math.random()))
  }
}

module.exports = { cassandra, cassio, etcd, redis, redisWait, redisWaitGathered }
