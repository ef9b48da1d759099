/** The programs that write during the upgrade. All keep the release's SDK and their connections. */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import type { CassioClient } from '@cassiopeia/client'
import { Queue, Worker } from 'bullmq'
import type { Load } from './journal'
import { all, type Site } from './site'

const HOUR_MS = 3_600_000
/** The pauses keep all loads together below one core. */
const QUICK_MS = 50
const USUAL_MS = 400
const SLOW_MS = 1_500

/** Reads the keys with a prefix, whose values must be the numbers in their names. */
async function numbersAt(client: Pick<CassioClient, 'scan'>, prefix: string): Promise<number[]> {
  return (await all(client.scan({ prefix }))).map(({ key, value }) => {
    assert.equal(key, `${prefix}${value}`)
    return Number(value)
  })
}

/** Keeps the error of a reader in the background, and throws it when its numbers are asked for. */
function follower(follow: (numbers: Set<number>) => Promise<void>): () => Set<number> {
  const numbers = new Set<number>()
  let failure: unknown
  follow(numbers).catch((error) => {
    failure = error
  })
  return () => {
    assert.ifError(failure)
    return numbers
  }
}

async function plainKeys({ client, cleanup }: Site): Promise<Load> {
  const prefix = 'plain/'
  const [watch, mirror] = [client.watch<number>({ prefix }), client.mirror<number>(prefix)]
  cleanup.add(() => watch.return())
  await Promise.all([watch.started, mirror.ready])
  const watched = follower(async (numbers) => {
    for await (const event of watch) {
      if (event.type === 'gap') {
        console.log(`  the watch has a gap: ${event.reason}`)
        for (const n of await numbersAt(client, prefix)) numbers.add(n)
      } else {
        assert(event.type === 'set' && event.key === `${prefix}${event.value}`)
        numbers.add(event.value!)
      }
    }
  })
  return {
    name: 'plain keys',
    pauseMs: QUICK_MS,
    write: (n) => client.set(`${prefix}${n}`, n),
    read: (site) => numbersAt(site.client, prefix),
    followers: { 'a watch': watched, 'a mirror': () => mirror.values() },
  }
}

/** The versions differ in how they protect a write at ONE that replaces the result of a round. */
async function writesAtOne({ client }: Site): Promise<Load> {
  const prefix = 'one/'
  return {
    name: 'writes at ONE, each after a conditional write',
    pauseMs: USUAL_MS,
    async write(n) {
      await client.set(`${prefix}${n}`, 'claimed', { ifAbsent: true })
      await client.set(`${prefix}${n}`, n, { consistency: 'ONE' })
    },
    async read(site) {
      const entries = await all(site.client.scan({ prefix, consistency: 'ALL' }))
      return entries.flatMap(({ key, value }) => (key === `${prefix}${value}` ? Number(value) : []))
    },
  }
}

/** The keyspace gives these keys their time to live. */
async function expiringKeys(site: Site): Promise<Load> {
  const { access } = site.client
  await access.addUser('web', { grants: [{ kind: 'write', prefix: 'web/', keyspace: 'sessions' }] })
  const { token } = await access.issueToken({ user: 'web', ttlMs: HOUR_MS })
  const client = site.newClient({ token, keyspace: 'sessions' })
  await client.connect()
  return {
    name: 'expiring keys, with a token',
    pauseMs: USUAL_MS,
    write: (n) => client.set(`web/${n}`, n),
    async read(from) {
      const sessions = from.client.keyspace('sessions')
      const entries = await all(sessions.scan({ prefix: 'web/' }))
      assert(entries.every(({ expiresAtMs }) => expiresAtMs !== undefined))
      return entries.map(({ value }) => value as number)
    },
  }
}

async function counter({ client }: Site): Promise<Load> {
  return {
    name: 'increments',
    pauseMs: USUAL_MS,
    write: async (n) => assert.equal(await client.increment('counter'), n + 1),
    async read(site) {
      const sum = (await site.client.get<number>('counter', { consistency: 'SERIAL' })) ?? 0
      return Array.from({ length: sum }, (_, n) => n)
    },
  }
}

async function transactions({ client }: Site): Promise<Load> {
  return {
    name: 'transactions over two keyspaces',
    pauseMs: USUAL_MS,
    mayFail: 'slow',
    write: (n) =>
      client.transaction(async (transaction) => {
        for (const keys of [transaction, transaction.keyspace('carts')]) {
          keys.set('ledger', [...((await keys.get<number[]>('ledger')) ?? []), n])
        }
      }),
    async read(site) {
      const [first = [], second = []] = await site.client.transaction((transaction) =>
        Promise.all(
          [transaction, transaction.keyspace('carts')].map((keys) => keys.get<number[]>('ledger')),
        ),
      )
      assert.deepEqual(first, second)
      return first
    },
  }
}

async function locks({ client }: Site): Promise<Load> {
  let fence = 0n
  return {
    name: 'locks and fenced writes',
    pauseMs: SLOW_MS,
    async write(n) {
      const held = await client.coordination.lock('lock/busy')
      assert(held.fence > fence)
      fence = held.fence
      await client.set(`fenced/${n}`, n, { fence })
      await held.release()
    },
    read: (site) => numbersAt(site.client, 'fenced/'),
  }
}

async function leasedKeys({ client }: Site): Promise<Load> {
  const lease = await client.lease('busy', { ttlMs: 30_000 })
  return {
    name: 'keys of a lease',
    pauseMs: SLOW_MS,
    isLeased: true,
    write: (n) => lease.set(`leased/${n}`, n),
    read: (site) => numbersAt(site.client, 'leased/'),
  }
}

async function sql({ client, version, cleanup }: Site): Promise<Load> {
  const select = 'SELECT n FROM events'
  const view = await client.sql.view(version.sqlite)
  const subscription = client.sql.subscribe<{ n: number }>(select)
  cleanup.add(() => subscription.close())
  const subscribed = follower(async (numbers) => {
    for await (const event of subscription) {
      if (event.type === 'rows') for (const { n } of event.rows) numbers.add(n)
      else if (event.type === 'insert') numbers.add(event.row.n)
      else assert.fail(`the subscription has got ${event.type}`)
    }
  })
  const numbersIn = (rows: { n: number }[]) => rows.map(({ n }) => n)
  return {
    name: 'SQL',
    pauseMs: SLOW_MS,
    mayFail: 'slow',
    write: (n) => client.sql.write(['INSERT INTO events (n) VALUES (?)', [n]]),
    // A new view begins with all acknowledged rows, whereas that of a node may be behind.
    async read(site) {
      const fresh = await site.client.sql.view(site.version.sqlite)
      const numbers = numbersIn(fresh.query(select))
      await fresh.close()
      return numbers
    },
    followers: { 'a subscription': subscribed, 'a view': () => numbersIn(view.query(select)) },
  }
}

async function files({ client }: Site): Promise<Load> {
  const contentOf = (n: number) => Buffer.alloc(20_000, `file ${n};`)
  return {
    name: 'files',
    pauseMs: 2 * SLOW_MS,
    // An upload ends with a transaction, which the release's SDK does not repeat after a stop.
    mayFail: 'slow',
    write: (n) => client.files.put(contentOf(n), { name: `load-${n}` }),
    async read(site) {
      const listed = await all(site.client.files.list())
      const own = listed.filter(({ name }) => name.startsWith('load-'))
      const numbers = own.map(async ({ key, name, references }) => {
        const n = Number(name.slice('load-'.length))
        assert(contentOf(n).equals(await buffer((await site.client.files.get(key))!.content)))
        return Array<number>(references).fill(n)
      })
      return (await Promise.all(numbers)).flat()
    },
  }
}

/** The list grows beyond 8 KiB, and so becomes a large collection, while the load runs. */
async function redisMulti(site: Site): Promise<Load> {
  return {
    name: 'MULTI on a list, a sorted set and a stream',
    pauseMs: USUAL_MS,
    mayFail: 'any',
    async write(n) {
      const multi = (await site.redis()).multi().rpush('log', `${n}`.padEnd(150))
      const answers = await multi.zadd('ranks', n, n).xadd('feed', '*', 'n', n).exec()
      for (const [error] of answers!) assert.ifError(error)
    },
    async read(from) {
      const multi = (await from.redis()).multi().lrange('log', 0, -1)
      const answers = await multi.zrange('ranks', '0', '-1').xrange('feed', '-', '+').exec()
      const [list, ranks, feed] = answers!.map(([, answer]) => answer)
      const numbers = (list as string[]).map(Number)
      const fed = (feed as [string, string[]][]).map(([, [, n]]) => Number(n))
      assert.deepEqual([(ranks as string[]).map(Number), fed], [numbers, numbers])
      return numbers
    },
  }
}

/** A job counts as stored while it is in any state. Each must be done in the end. */
async function bullmq(site: Site): Promise<Load> {
  const connectionTo = (node: number) => ({
    connection: { ...site.redisOptions(node), maxRetriesPerRequest: null },
  })
  const done = new Set<number>()
  const queue = new Queue('jobs', connectionTo(0))
  const work = async ({ data }: { data: number }) => void done.add(data)
  const worker = new Worker('jobs', work, { ...connectionTo(1), stalledInterval: 5_000 })
  queue.on('error', () => {})
  worker.on('error', () => {})
  site.cleanup.add(() => Promise.all([worker.close(true), queue.close()]))
  return {
    name: 'BullMQ',
    pauseMs: SLOW_MS,
    mayFail: 'any',
    write: (n) => queue.add('job', n, { jobId: `job-${n}` }),
    async read({ client }) {
      const keys = await all(client.keys({ prefix: 'bull:jobs:job-' }))
      return keys.flatMap((key) => /job-(\d+)$/.exec(key)?.[1] ?? []).map(Number)
    },
    followers: { 'the worker': () => done },
  }
}

async function http(site: Site): Promise<Load> {
  return {
    name: 'HTTP',
    pauseMs: USUAL_MS,
    mayFail: 'any',
    write: (n) => site.http('PUT', `/v1/keys/http/${n}`, `${n}`),
    read: (from) => numbersAt(from.client, 'http/'),
  }
}

export const LOADS: readonly ((site: Site) => Promise<Load>)[] = [
  ...[plainKeys, writesAtOne, expiringKeys, counter, transactions, locks, leasedKeys],
  ...[sql, files, redisMulti, bullmq, http],
]
