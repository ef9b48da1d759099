// Node's libraries as Sentinel clients, with the settings of docs/guides/redis.md.
// Arguments and output: see ../sentinel.test.ts.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { parseArgs } from 'node:util'
import KeyvRedis from '@keyv/redis'
import { Queue, Worker } from 'bullmq'
import { RedisStore } from 'connect-redis'
import session from 'express-session'
import { Redis } from 'ioredis'
import Keyv from 'keyv'
import { createSentinel } from 'redis'

const options = { copies: { type: 'string', default: '1' } }
const { values, positionals } = parseArgs({ options, allowPositionals: true })
const [addresses, username, password, caFile] = positionals
const nodes = addresses.split(',').map((each) => {
  const [host, port] = each.split(':')
  return { host, port: Number(port) }
})
const tls = caFile && { secureContext: createSecureContext({ ca: readFileSync(caFile) }) }
const copies = Number(values.copies)
/** The copies stand for separate programs, but one thread makes all their TLS handshakes. */
const timeoutMs = copies === 1 ? 1000 : 5000
const logFor = (name) => (error) => console.error(name, `${error}`)
const served = (name, startedMs) => console.log('served', name, startedMs, Date.now())

const forIoredis = () => ({
  name: 'mymaster',
  sentinels: structuredClone(nodes),
  failoverDetector: true,
  sentinelCommandTimeout: timeoutMs,
  disconnectTimeout: 100,
  ...(tls && { username, password, sentinelUsername: username, sentinelPassword: password }),
  ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
})

const forNodeRedis = () => {
  const login = tls && { username, password }
  const socket = { connectTimeout: timeoutMs, ...(tls && { tls: true, ...tls }) }
  return {
    name: 'mymaster',
    sentinelRootNodes: structuredClone(nodes),
    nodeClientOptions: { ...login, socket },
    sentinelClientOptions: {
      ...login,
      pingInterval: timeoutMs / 2,
      socket: { ...socket, socketTimeout: timeoutMs * 1.5 },
    },
  }
}

/** Each returns a step, which writes and resolves with whether it has read the same back. */
const CLIENTS = {
  ioredis: (name) => {
    const client = new Redis(forIoredis()).on('error', logFor(name))
    return (n) => client.set(name, n).then(async () => (await client.get(name)) === n)
  },
  'node-redis': async (name) => {
    const client = await createSentinel(forNodeRedis()).on('error', logFor(name)).connect()
    return (n) => client.set(name, n).then(async () => (await client.get(name)) === n)
  },
  Keyv: (name) => {
    const store = new KeyvRedis(forNodeRedis(), { throwOnErrors: true })
    const keyv = new Keyv(store).on('error', logFor(name))
    return (n) => keyv.set(name, n).then(async () => (await keyv.get(name)) === n)
  },
  BullMQ: (name) => {
    const queue = new Queue(name, { connection: forIoredis() }).on('error', logFor(name))
    // The worker reports the step. The next step cannot wait for that: a job that was being fetched
    // when its node failed runs only after BullMQ finds it stalled.
    const work = async ({ data }) => served(name, data)
    new Worker(name, work, { connection: forIoredis() }).on('error', logFor(name))
    return (n) => queue.add('job', n).then(() => false)
  },
  'express-session': async (name) => {
    const client = await createSentinel(forNodeRedis()).on('error', logFor(name)).connect()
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

async function run(library, copy) {
  const name = `${library}/${copy}`
  const step = await CLIENTS[library](name)
  for (let steps = 0; ; steps += 1) {
    const startedMs = Date.now()
    if (await step(String(startedMs)).catch(logFor(name))) served(name, startedMs)
    if (steps === 0 && copy + 1 < copies) void run(library, copy + 1)
    // Further copies are there for their connections, so they add less load.
    await sleep(copy === 0 ? 100 : 1000)
  }
}

for (const library of Object.keys(CLIENTS)) void run(library, 0)
