// Node's libraries as Sentinel clients, with the settings of docs/guides/redis.md.
// Arguments and output: see ../sentinel.test.ts.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import KeyvRedis from '@keyv/redis'
import { Queue, Worker } from 'bullmq'
import { RedisStore } from 'connect-redis'
import session from 'express-session'
import { Redis } from 'ioredis'
import Keyv from 'keyv'
import { createSentinel } from 'redis'

const [addresses, username, password, caFile] = process.argv.slice(2)
const nodes = addresses.split(',').map((each) => {
  const [host, port] = each.split(':')
  return { host, port: Number(port) }
})
const tls = caFile && { ca: readFileSync(caFile) }
const ignore = () => {}

const forIoredis = () => ({
  name: 'mymaster',
  sentinels: structuredClone(nodes),
  failoverDetector: true,
  sentinelCommandTimeout: 1000,
  disconnectTimeout: 100,
  ...(tls && { username, password, sentinelUsername: username, sentinelPassword: password }),
  ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
})

const forNodeRedis = () => {
  const login = tls && { username, password }
  const socket = { connectTimeout: 1000, ...(tls && { tls: true, ...tls }) }
  return {
    name: 'mymaster',
    sentinelRootNodes: structuredClone(nodes),
    nodeClientOptions: { ...login, socket },
    sentinelClientOptions: {
      ...login,
      pingInterval: 500,
      socket: { ...socket, socketTimeout: 1500 },
    },
  }
}

/** Each returns a step, which writes and resolves with whether it has read the same back. */
const CLIENTS = {
  ioredis: () => {
    const client = new Redis(forIoredis()).on('error', ignore)
    return (n) => client.set('ioredis', n).then(async () => (await client.get('ioredis')) === n)
  },
  'node-redis': async () => {
    const client = await createSentinel(forNodeRedis()).on('error', ignore).connect()
    return (n) => client.set('redis', n).then(async () => (await client.get('redis')) === n)
  },
  Keyv: () => {
    const keyv = new Keyv(new KeyvRedis(forNodeRedis(), { throwOnErrors: true })).on(
      'error',
      ignore,
    )
    return (n) => keyv.set('keyv', n).then(async () => (await keyv.get('keyv')) === n)
  },
  BullMQ: () => {
    const name = `jobs${process.pid}`
    const done = new EventTarget()
    const queue = new Queue(name, { connection: forIoredis() }).on('error', ignore)
    const work = async ({ data }) => done.dispatchEvent(new Event(data))
    new Worker(name, work, { connection: forIoredis() }).on('error', ignore)
    // A job that was being fetched when its node failed runs only after BullMQ finds it stalled.
    return (n) => {
      const ran = Promise.race([once(done, n).then(() => true), sleep(1000, false)])
      return queue.add('job', n).then(() => ran)
    }
  },
  'express-session': async () => {
    const client = await createSentinel(forNodeRedis()).on('error', ignore).connect()
    const store = new RedisStore({ client })
    const handle = session({ store, secret: 'test', resave: false, saveUninitialized: false })
    const server = createServer((request, response) =>
      handle(request, response, (error) => {
        if (error) return response.end()
        if (request.url !== '/') request.session.path = request.url
        response.end(request.session.path)
      }),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const url = `http://127.0.0.1:${server.address().port}/`
    return async (n) => {
      const first = await fetch(url + n)
      await first.text()
      const headers = { cookie: first.headers.get('set-cookie') }
      return (await (await fetch(url, { headers })).text()) === `/${n}`
    }
  },
}

await Promise.all(
  Object.entries(CLIENTS).map(async ([name, open]) => {
    const step = await open()
    for (;;) {
      const startedMs = Date.now()
      const isDone = await step(String(startedMs)).catch((error) => console.error(name, `${error}`))
      if (isDone) console.log('served', name, startedMs, Date.now())
      await sleep(100)
    }
  }),
)
