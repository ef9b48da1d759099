/**
 * Uses libraries that are made for Redis, as their manuals say. Run by `software.test.ts` with a URL; prints what each
 * makes of it, a line of JSON each. Not all are always installed: `npm install --no-save bee-queue@2.0.0
 * rate-limit-redis@6.0.1` adds two that bring a hundred other packages.
 */
import { once } from 'node:events'
import KeyvRedis from '@keyv/redis'
import { createAdapter as createPublishingAdapter } from '@socket.io/redis-adapter'
import { createAdapter as createStreamAdapter } from '@socket.io/redis-streams-adapter'
import Bottleneck from 'bottleneck'
import Bull from 'bull'
import { Queue, QueueEvents, Worker } from 'bullmq'
import { createCache } from 'cache-manager'
import { RedisStore } from 'connect-redis'
import { Redis } from 'ioredis'
import Keyv from 'keyv'
import { Queue as ResqueQueue, Worker as ResqueWorker, Scheduler } from 'node-resque'
import { RateLimiterRedis } from 'rate-limiter-flexible'
import { createClient } from 'redis'
import Redlock from 'redlock'
import { Server } from 'socket.io'
import { createStorage } from 'unstorage'
import redisDriver from 'unstorage/drivers/redis'

const [url, ...only] = process.argv.slice(2)
const { hostname: host, port } = new URL(url)
const address = { host, port: Number(port) }

const connect = () => createClient({ url }).on('error', console.error).connect()

/** Two servers of socket.io: one asks all others, and gets their answers. */
async function askOtherServers(createAdapter) {
  const servers = [1, 2].map(() => new Server())
  for (const server of servers) {
    server.adapter(await createAdapter())
    server.on('double', (n, answer) => answer(n * 2))
  }
  // They must know of each other first.
  while ((await servers[0].of('/').adapter.serverCount()) < 2);
  return servers[0].serverSideEmitWithAck('double', 2)
}

const USES = {
  keyv: async () => {
    const keyv = new Keyv(new KeyvRedis(url, { throwOnErrors: true }))
    await keyv.set('a', { n: 1 }, 60_000)
    await keyv.setMany([
      { key: 'b', value: 2 },
      { key: 'c', value: 3 },
    ])
    const found = [await keyv.getMany(['a', 'b', 'c']), await keyv.hasMany(['a', 'none'])]
    await keyv.deleteMany(['b', 'c'])
    found.push(await keyv.get('b'))
    await keyv.disconnect()
    return found
  },
  'cache-manager': async () => {
    const cache = createCache({ stores: [new Keyv(new KeyvRedis(url))] })
    await cache.mset([{ key: 'm', value: 1 }])
    const found = [
      await cache.mget(['m']),
      await cache.wrap('w', () => 1),
      await cache.wrap('w', () => 2),
    ]
    await cache.disconnect()
    return found
  },
  'connect-redis': async () => {
    const client = await createClient({ url }).connect()
    const store = new RedisStore({ client })
    await store.set('sid', { cookie: {}, n: 1 })
    const found = [await store.get('sid'), await store.length()]
    await store.destroy('sid')
    await client.close()
    return found
  },
  unstorage: async () => {
    const storage = createStorage({ driver: redisDriver({ url, base: 'u' }) })
    await storage.setItem('a', { n: 1 })
    const found = [await storage.getItem('a'), await storage.getKeys()]
    await storage.dispose()
    return found
  },
  'rate-limiter-flexible': async () => {
    const storeClient = new Redis(url)
    const limiter = new RateLimiterRedis({ storeClient, points: 2, duration: 60 })
    const take = () =>
      limiter.consume('user').then(
        ({ remainingPoints }) => remainingPoints,
        ({ consumedPoints }) => `refused after ${consumedPoints}`,
      )
    const found = [await take(), await take(), await take()]
    storeClient.disconnect()
    return found
  },
  redlock: async () => {
    const client = new Redis(url)
    const redlock = new Redlock([client], { retryCount: 0 })
    const lock = await redlock.acquire(['lock'], 300_000)
    const other = await redlock.acquire(['lock'], 300_000).then(
      () => 'both',
      () => 'one holder',
    )
    const extended = await lock.extend(300_000)
    await extended.release()
    const found = [other, await client.exists('lock')]
    client.disconnect()
    return found
  },
  'ioredis, consumer groups': async () => {
    const [source, worker] = [new Redis(url), new Redis(url)]
    await source.xgroup('CREATE', 'work', 'group', '$', 'MKSTREAM')
    const read = ['GROUP', 'group', 'worker', 'COUNT', 10, 'BLOCK', 30_000, 'STREAMS', 'work', '>']
    const waiting = worker.xreadgroup(...read)
    await source.xadd('work', '1-1', 'job', 'a')
    const found = [await waiting, await source.xack('work', 'group', '1-1')]
    found.push(await source.xpending('work', 'group'))
    for (const each of [source, worker]) each.disconnect()
    return found
  },
  'redis, consumer groups': async () => {
    const client = await createClient({ url, RESP: 3 }).connect()
    await client.xGroupCreate('task', 'group', '0', { MKSTREAM: true })
    await client.xAdd('task', '1-1', { job: 'a' })
    const streams = [{ key: 'task', id: '>' }]
    await client.xReadGroup('group', 'lost', streams)
    const claimed = await client.xAutoClaim('task', 'group', 'worker', 0, '0')
    const [info] = await client.xInfoGroups('task')
    await client.close()
    return [claimed.messages, info.pending, info.lag]
  },
  'bullmq, large results': async () => {
    const connection = new Redis(url, { maxRetriesPerRequest: null })
    const queue = new Queue('large', { connection })
    const worker = new Worker('large', async () => 'x'.repeat(500_000), { connection })
    const jobs = Array.from({ length: 12 }, (_, n) => ({ name: 'job', data: { n } }))
    const ended = new Promise((resolve, reject) => {
      let left = jobs.length
      worker.on('completed', () => --left === 0 && resolve())
      worker.on('error', reject)
    })
    await queue.addBulk(jobs)
    await ended
    const found = await queue.getJobCounts('completed', 'failed', 'waiting')
    for (const each of [worker, queue]) await each.close()
    connection.disconnect()
    return found
  },
  bottleneck: async () => {
    const limiter = new Bottleneck({
      datastore: 'ioredis',
      clientOptions: address,
      maxConcurrent: 1,
      reservoir: 3,
    })
    const found = await Promise.all([1, 2, 3].map((n) => limiter.schedule(async () => n * 2)))
    found.push(await limiter.currentReservoir())
    await limiter.disconnect()
    return found
  },
  'rate-limit-redis': async () => {
    const { RedisStore } = await import('rate-limit-redis')
    const client = await createClient({ url }).connect()
    const store = new RedisStore({ sendCommand: (...args) => client.sendCommand(args) })
    await store.init({ windowMs: 60_000 })
    const found = [(await store.increment('user')).totalHits]
    await store.decrement('user')
    found.push((await store.get('user')).totalHits)
    await client.close()
    return found
  },
  'socket.io, publishing': () =>
    askOtherServers(async () =>
      createPublishingAdapter(await connect(), await connect(), { key: 'publishing' }),
    ),
  'socket.io, streams': () => askOtherServers(async () => createStreamAdapter(await connect())),
  'bee-queue': async () => {
    const { default: BeeQueue } = await import('bee-queue')
    const queue = new BeeQueue('conformance', { redis: address, activateDelayedJobs: true })
    queue.process(async ({ data }) => data.n * 2)
    const found = []
    for (const delay of [0, 50]) {
      const job = queue.createJob({ n: delay + 1 }).delayUntil(Date.now() + delay)
      found.push((await once(await job.save(), 'succeeded'))[0])
    }
    await queue.close()
    return found
  },
  'node-resque': async () => {
    const connection = { redis: new Redis(url) }
    const jobs = { add: { perform: async (a, b) => a + b } }
    const options = { connection, queues: ['conformance'], timeout: 50 }
    const parts = [
      new ResqueWorker(options, jobs),
      new Scheduler(options),
      new ResqueQueue(options, jobs),
    ]
    for (const part of parts) await part.connect()
    const [worker, scheduler, queue] = parts
    const done = once(worker, 'success')
    await worker.start()
    await scheduler.start()
    await queue.enqueueIn(50, 'conformance', 'add', [2, 3])
    const [, , result] = await done
    for (const part of parts) await part.end()
    return result
  },
  bull: async () => {
    const queue = new Bull('bull 4', { redis: address })
    queue.process(async ({ data, attemptsMade }) => {
      if (data.fails === true && attemptsMade === 0) throw new Error('at first')
      return data.n * 2
    })
    const end = async (data, options) => (await queue.add(data, options)).finished()
    const found = [
      await end({ n: 1 }),
      await end({ n: 2, fails: true }, { attempts: 2 }),
      await end({ n: 3 }, { delay: 50, priority: 2 }),
      await queue.getCompletedCount(),
    ]
    await queue.close()
    return found
  },
  bullmq: async () => {
    const connection = new Redis(url, { maxRetriesPerRequest: null })
    const queue = new Queue('conformance', { connection })
    const events = new QueueEvents('conformance', { connection })
    await events.waitUntilReady()
    const work = async ({ data, attemptsMade }) => {
      if (data.fails === true && attemptsMade === 0) throw new Error('at first')
      return data.n * 2
    }
    const worker = new Worker('conformance', work, { connection })
    const end = async (data, options) => {
      return (await queue.add('double', data, options)).waitUntilFinished(events, 30_000)
    }
    const found = [
      await end({ n: 1 }),
      await end({ n: 2, fails: true }, { attempts: 2 }),
      await end({ n: 3 }, { delay: 50, priority: 2 }),
      await queue.getCompletedCount(),
    ]
    for (const each of [worker, events, queue]) await each.close()
    connection.disconnect()
    return found
  },
}

for (const [name, use] of Object.entries(USES)) {
  if (only.length > 0 && !only.includes(name)) continue
  try {
    console.log(JSON.stringify([name, await use()]))
  } catch (error) {
    const isMissing = error.code === 'ERR_MODULE_NOT_FOUND'
    const result = isMissing ? 'not installed' : `${error.name}: ${error.message}`
    console.log(JSON.stringify([name, result]))
  }
}
process.exit()
