import { FILE_KEY_PREFIX } from '@cassiopeia/protocol'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { startWorld, type World } from '../../services/keyspaces/support'

let world: World
beforeAll(async () => {
  world = await startWorld(3, { smallCollectionBytesMax: 1_024 })
})
afterAll(() => world.close())

const HOUR_MS = 3_600_000
const LARGE = Array.from({ length: 40 }, (_, i) => String(i).repeat(100))

async function redisIn(name: string): Promise<(...words: string[]) => Promise<unknown>> {
  const redis = await RespClient.dial(world.cluster)
  const send = (...words: string[]) => world.run(redis.ask(...words))
  await send('SELECT', name)
  return send
}

it('keyspaces: a time to live: applies to sets that name none, through every door', async () => {
  const { cluster, client, run, create } = world
  const stored = await create('timed', { ttlMs: HOUR_MS })
  const timed = client.keyspace('timed')
  const redis = await redisIn('timed')
  const http = (line: string, body: string, headers = {}) => {
    const [method, path] = line.split(' ')
    const url = `${path}${path!.includes('?') ? '&' : '?'}keyspace=timed`
    return ask(cluster, method!, url, { body, headers })
  }
  const never = { ttlMs: Number.POSITIVE_INFINITY }
  const hidden = Buffer.concat([FILE_KEY_PREFIX, Buffer.from('x')])
  await run(async () => {
    await timed.set('hour set', 1)
    await timed.set('hour if', 1, { ifAbsent: true })
    await timed.increment('hour count')
    await timed.update('hour update', () => 1)
    await timed.transaction(async (t) => void t.set('hour tx', 1))
    await timed.set('minute set', 1, { ttlMs: 60_000 })
    await timed.set('never set', 1, never)
    await timed.increment('never set')
    await timed.update('never set', () => 5)
    await timed.set('never if', 1, { ...never, ifAbsent: true })
    await timed.increment('never count', 1, never)
    await timed.transaction(async (t) => void t.set('never tx', 1, never))
    await client.set(stored(hidden), 1)
  })
  for (const line of [
    ...['SET hour-1 1', 'MSET hour-2 1', 'SETNX hour-3 1', 'INCR hour-4', 'HSET hour-5 a 1'],
    ...['SET hour-6 1 KEEPTTL', 'SADD hour-7 a', 'SUNIONSTORE hour-8 hour-7', 'APPEND hour-9 a'],
    ...[`RPUSH hour-10 ${LARGE.join(' ')}`, 'RPUSH hour-10 a', 'XADD hour-11 * a 1'],
    ...['SET never-1 1', 'PERSIST never-1', 'INCR never-1', 'SET never-1 3 KEEPTTL'],
    ...['COPY never-1 never-2', 'COPY never-1 gone', 'RENAME gone never-3'],
    ...['COPY never-1 hour-12', 'SET hour-12 1 XX', 'SET minute-1 1 EX 60', 'INCR minute-1'],
  ]) {
    await redis(...line.split(' '))
  }
  await http('PUT /v1/keys/hour-put', '1')
  await http('PUT /v1/keys/hour-new', '1', { 'If-None-Match': '*' })
  await http('POST /v1/counters/hour-counter', '')
  await http('POST /v1/batch', '{"do":"set","key":"hour-batch","value":1}')
  await http('PUT /v1/keys/never-put?ttl=never', '1')
  await http('PUT /v1/keys/never-new?ttl=never', '1', { 'If-None-Match': '*' })

  const keys = (await redis('KEYS', '*')) as Buffer[]
  expect(keys).toHaveLength(32)
  for (const key of keys.map(String)) {
    const minutes = Math.round((await run(timed.ttl(key)))! / 60_000)
    const wanted = key.startsWith('hour') ? 60 : key.startsWith('minute') ? 1 : Infinity
    expect([key, minutes]).toEqual([key, wanted])
  }
  expect(await run(client.ttl(stored(hidden)))).toBe(Infinity)
  await run(client.keyspaces.change('timed', { ttlMs: null }))
  await run(timed.set('hour set', 1))
  expect(await run(timed.ttl('hour set'))).toBe(Infinity)
})

it('keyspaces: above the quota: refuses growth until keys are deleted or expire', async () => {
  const { cluster, client, run, create } = world
  await create('small', { quotaBytes: 50_000 })
  const small = client.keyspace('small')
  const redis = await redisIn('small')
  const fill = (options = {}) => {
    const entries = Array.from({ length: 60 }, (_, i) => [`k${i}`, Buffer.alloc(1_000)] as const)
    return run(small.setMany(entries, options))
  }
  await redis('RPUSH', 'list', ...LARGE)
  await fill()
  await cluster.advance(4_000)
  for (const request of [
    () => small.set('new', 1),
    () => small.set('new', 1, { ifAbsent: true }),
    () => small.increment('new'),
    () => small.transaction(async (t) => void t.set('new', 1)),
  ]) {
    await expect(run<unknown>(request)).rejects.toMatchObject({ code: 'CASSIO_QUOTA' })
  }
  expect(String(await redis('RPUSH', 'list', 'a').catch(String))).toMatch(/quota/)
  expect(String(await redis('RPOP', 'list'))).toBe(LARGE.at(-1))
  expect(await run(small.touch('k0', { ttlMs: HOUR_MS }))).toBe(true)
  await run(client.set('elsewhere', 1))

  await run(small.deletePrefix('k'))
  await cluster.advance(4_000)
  await fill({ ttlMs: 10_000 })
  await cluster.advance(4_000)
  await expect(run(small.set('new', 1))).rejects.toMatchObject({ code: 'CASSIO_QUOTA' })
  await cluster.advance(10_000)
  await run(small.set('new', 1))
})
