import { CassioClient } from '@cassiopeia/client'
import { CqlLevel, loadClient } from '@cassiopeia/cql'
import { parseAddress } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { httpCall } from '../files/http-call'
import { RedisClient } from '../protocols/redis-client'

/** Makes the call with this number. It may return the time from which the call counts. */
export type Call = (i: number) => Promise<unknown>

export interface Caller {
  /** How many times its healthy p99 the caller tolerates. */
  readonly factor: number
  /** @param address The node for a client that uses only one. */
  connect(cluster: SimulatedCluster, address: string): Promise<Record<string, Call>>
}

export class CountsFrom {
  constructor(readonly ms: number) {}
}

const KEYS = 200
const ONE = { consistency: 'ONE' } as const

export async function connectSdk(
  cluster: SimulatedCluster,
  name: string,
  inFlightBytesMax?: number,
): Promise<CassioClient> {
  const { contactPoints } = cluster
  const client = new CassioClient({
    contactPoints,
    ports: cluster.clientPorts(name),
    inFlightBytesMax,
  })
  await client.connect()
  return client
}

/** A Redis connection answers in order, so each concurrent call gets its own. */
export function redisPool(cluster: SimulatedCluster, address: string, level = 'QUORUM') {
  const ports = cluster.clientPorts('redis')
  const free: RedisClient[] = []
  return async (...command: (string | number)[]) => {
    const client = free.pop() ?? new RedisClient(ports, () => [address], 0)
    if (!client.isConnected) await client.call('CASSIO.CONSISTENCY', level)
    await client.call(...command)
    free.push(client)
  }
}

async function connectCql(
  cluster: SimulatedCluster,
  address: string,
  table: string,
  level: CqlLevel = CqlLevel.QUORUM,
) {
  const connection = await loadClient().CqlConnection.open(
    cluster.clientPorts('cql'),
    parseAddress(address),
    { timeoutMs: 10_000 },
  )
  const run = (text: string) => connection.query(text, [], { level })
  const factor = cluster.contactPoints.length
  await run(
    `CREATE KEYSPACE IF NOT EXISTS k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': ${factor}}`,
  )
  await run(`CREATE TABLE ${table} (p int, c int, v int, PRIMARY KEY (p, c))`)
  return run
}

function httpCaller(level: string): Caller {
  return {
    factor: 2,
    async connect(cluster, address) {
      const ports = cluster.clientPorts('http')
      const call = async (method: string, key: number, body?: Buffer) => {
        const path = `/v1/keys/${level}${key % KEYS}?consistency=${level}`
        const request = { method, path, headers: { Host: 'localhost' }, ...(body && { body }) }
        const answer = await httpCall(ports, address, request)
        if (![200, 204, 404].includes(answer?.status ?? 0)) throw new Error(`${answer?.body}`)
      }
      return { PUT: (i) => call('PUT', i, Buffer.from('x')), GET: (i) => call('GET', i + KEYS / 2) }
    },
  }
}

/** Each caller has a client of its own, which learns only from its own calls. */
export const CALLERS = {
  sdk: {
    factor: 2,
    async connect(cluster) {
      const client = await connectSdk(cluster, 'sdk')
      return {
        set: (i) => client.set(`a${i % KEYS}`, i),
        get: (i) => client.get(`a${(i + KEYS / 2) % KEYS}`),
        del: (i) => client.del(`d${i % KEYS}`),
        'get after set': async (i) => {
          await client.set(`b${i}`, i)
          const from = new CountsFrom(cluster.simulation.nowMs)
          await client.get(`b${i}`)
          return from
        },
      }
    },
  },
  'sdk at ONE': {
    factor: 2,
    async connect(cluster) {
      const client = await connectSdk(cluster, 'sdk-at-one')
      return {
        set: (i) => client.set(`o${i % KEYS}`, i, ONE),
        get: (i) => client.get(`o${(i + KEYS / 2) % KEYS}`, ONE),
      }
    },
  },
  'sdk in a keyspace': {
    factor: 2,
    async connect(cluster) {
      const client = await connectSdk(cluster, 'sdk-keyspace')
      await client.keyspaces.create('shop')
      const shop = client.keyspace('shop')
      return { set: (i) => shop.set(`a${i % KEYS}`, i) }
    },
  },
  'sdk scans': {
    factor: 2,
    async connect(cluster) {
      const client = await connectSdk(cluster, 'sdk-scans')
      for (let i = 0; i < 5; i += 1) await client.set(`scanned${i}`, i)
      return {
        async scan() {
          for await (const _ of client.scan({ prefix: 'scanned' }));
        },
      }
    },
  },
  'sdk atomic': {
    factor: 5,
    async connect(cluster) {
      const client = await connectSdk(cluster, 'sdk-atomic')
      return {
        increment: (i) => client.increment(`n${i % KEYS}`),
        'hot key': () => client.increment('hot'),
        // New keys: a transaction cannot be repeated, so it would wait behind one that the fault caught.
        transaction: (i) =>
          client.transaction(async (transaction) => {
            transaction.set(`t${i}`, (await transaction.get(`u${i}`)) ?? 0)
            transaction.set(`u${i}`, i)
          }),
      }
    },
  },
  'sdk locks': {
    factor: 5,
    async connect(cluster) {
      const [a, b] = [await connectSdk(cluster, 'sdk-a'), await connectSdk(cluster, 'sdk-b')]
      return {
        lock: async (i) => (await a.coordination.lock(`l${i % KEYS}`)).release(),
        lease: async (i) => (await a.lease(`lease${i}`, { ttlMs: 10_000 })).release(),
        handover: async (i) => {
          const held = await a.coordination.lock(`h${i}`)
          const next = b.coordination.lock(`h${i}`)
          await cluster.simulation.sleep(50)
          const from = new CountsFrom(cluster.simulation.nowMs)
          await held.release()
          await (await next).release()
          return from
        },
      }
    },
  },
  redis: {
    factor: 2,
    async connect(cluster, address) {
      const call = redisPool(cluster, address)
      return {
        SET: (i) => call('SET', `r${i % KEYS}`, i),
        GET: (i) => call('GET', `r${(i + KEYS / 2) % KEYS}`),
        SCAN: () => call('SCAN', 0, 'MATCH', 'scanned*'),
      }
    },
  },
  'redis at ONE': {
    factor: 2,
    async connect(cluster, address) {
      const call = redisPool(cluster, address, 'ONE')
      return { SET: (i) => call('SET', `ro${i}`, i), GET: (i) => call('GET', `ro${i % KEYS}x`) }
    },
  },
  'redis atomic': {
    factor: 5,
    async connect(cluster, address) {
      const call = redisPool(cluster, address)
      return {
        INCR: (i) => call('INCR', `i${i % KEYS}`),
        HSET: (i) => call('HSET', `hash${i % KEYS}`, 'field', i),
        RENAME: async (i) => {
          await call('SET', `from${i}`, i)
          await call('RENAME', `from${i}`, `to${i}`)
        },
      }
    },
  },
  http: httpCaller('QUORUM'),
  cql: {
    factor: 2,
    async connect(cluster, address) {
      const run = await connectCql(cluster, address, 'k.plain')
      const insert = (i: number) => `INSERT INTO k.plain (p, c, v) VALUES (${i % KEYS}, 0, ${i})`
      return {
        INSERT: (i) => run(insert(i)),
        batch: (i) => run(`BEGIN BATCH ${insert(i)}; ${insert(i + 1)}; APPLY BATCH`),
        slice: (i) => run(`SELECT * FROM k.plain WHERE p = ${(i + KEYS / 2) % KEYS}`),
      }
    },
  },
  'http at ONE': httpCaller('ONE'),
  'cql at ONE': {
    factor: 2,
    async connect(cluster, address) {
      const run = await connectCql(cluster, address, 'k.weak', CqlLevel.ONE)
      return {
        INSERT: (i) => run(`INSERT INTO k.weak (p, c, v) VALUES (${i % KEYS}, 0, ${i})`),
        slice: (i) => run(`SELECT * FROM k.weak WHERE p = ${(i + KEYS / 2) % KEYS}`),
      }
    },
  },
  'cql scans': {
    factor: 2,
    async connect(cluster, address) {
      const run = await connectCql(cluster, address, 'k.scanned')
      for (let i = 0; i < 5; i += 1) await run(`INSERT INTO k.scanned (p, c) VALUES (${i}, 0)`)
      return { scan: () => run('SELECT * FROM k.scanned') }
    },
  },
  'cql atomic': {
    factor: 5,
    async connect(cluster, address) {
      const run = await connectCql(cluster, address, 'k.atomic')
      return {
        condition: (i) => run(`INSERT INTO k.atomic (p, c, v) VALUES (${i}, 0, 0) IF NOT EXISTS`),
      }
    },
  },
} satisfies Record<string, Caller>

export type CallerName = keyof typeof CALLERS
