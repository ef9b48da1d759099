import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { Answer } from '../../../../redis/test/reply-parser'
import type { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'

/** One program's connections, and a node that it asks by HTTP. */
export interface Caller {
  readonly cluster: SimulatedCluster
  readonly node: number
  readonly sdk: CassioClient
  readonly redis: RespClient
}

/** Adds one to each of the keys, as one or not at all. @returns the sums. */
export type Raise = (caller: Caller, keys: readonly string[]) => Promise<readonly unknown[]>

const RAISE_ALL = `
  local sums = {}
  for i, key in ipairs(KEYS) do sums[i] = redis.call('incr', key) end
  return sums`
/** The same, of keys that it does not name and finds one by one. */
const RAISE_UNNAMED = `
  local sums = {}
  for i, key in ipairs(ARGV) do
    redis.call('set', key, (redis.call('get', key) or 0) + 1)
    sums[i] = redis.call('get', key)
  end
  return sums`

/** Each throws when it fails; what it did is then unknown. */
export const RAISE_ONE: Readonly<Record<string, Raise>> = {
  'SDK increment': async ({ sdk }, [key]) => [await sdk.increment(key!)],
  'SDK update': async ({ sdk }, [key]) => [
    await sdk.update<number | string>(key!, (value = 0) => Number(value) + 1),
  ],
  INCR: async ({ redis }, [key]) => [await done(redis.ask('INCR', key!))],
  'HTTP counter': async ({ cluster, node }, [key]) => {
    const { status, body } = await ask(cluster, 'POST', `/v1/counters/${key}`, { node })
    if (status !== 200) throw new Error(`${status} ${body}`)
    return [JSON.parse(body).value]
  },
  'HTTP If-Match': async ({ cluster, node }, [key]) => {
    for (;;) {
      const path = `/v1/keys/${key}`
      const found = await ask(cluster, 'GET', path, { node })
      const sum = Number(found.body) + 1
      const headers = { 'If-Match': found.headers.etag! }
      const { status } = await ask(cluster, 'PUT', path, { node, headers, body: `${sum}` })
      if (status === 204) return [sum]
      if (status !== 412) throw new Error(`${status}`)
    }
  },
}

export const RAISE_MANY: Readonly<Record<string, Raise>> = {
  'SDK transaction': ({ sdk }, keys) =>
    sdk.transaction(async (t) => {
      const sums: number[] = []
      for (const key of keys) {
        const sum = Number((await t.get<number | string>(key)) ?? 0) + 1
        t.set(key, sum)
        sums.push(sum)
      }
      return sums
    }),
  EVAL: ({ redis }, keys) => done(redis.ask('EVAL', RAISE_ALL, keys.length, ...keys)),
  'EVAL, keys not named': ({ redis }, keys) => done(redis.ask('EVAL', RAISE_UNNAMED, 0, ...keys)),
  'MULTI, EXEC': async ({ redis }, keys) => {
    await done(redis.ask('MULTI'))
    for (const key of keys) await done(redis.ask('INCR', key))
    return done(redis.ask('EXEC'))
  },
  'WATCH, EXEC': async ({ redis }, keys) => {
    for (;;) {
      await done(redis.ask('WATCH', ...keys))
      const sums = (await done<string[]>(redis.ask('MGET', ...keys))).map((n) => Number(n) + 1)
      await done(redis.ask('MULTI'))
      for (const [i, key] of keys.entries()) await done(redis.ask('SET', key, sums[i]!))
      if ((await done(redis.ask('EXEC'))) !== null) return sums
    }
  },
}

/** Each reads all of the keys; those of `READ_AS_ONE` as they are at one moment. */
export const READ_EACH: Readonly<Record<string, Raise>> = {
  'SDK get': ({ sdk }, keys) => Promise.all(keys.map((key) => sdk.get(key))),
  'SDK getMany': ({ sdk }, keys) => sdk.getMany(keys),
  GET: ({ redis }, keys) => Promise.all(keys.map((key) => done(redis.ask('GET', key)))),
  'HTTP GET': ({ cluster, node }, keys) =>
    Promise.all(
      keys.map(async (key) => {
        const { status, body } = await ask(cluster, 'GET', `/v1/keys/${key}`, { node })
        if (status !== 200) throw new Error(`status ${status}: ${body}`)
        return body
      }),
    ),
}

export const READ_AS_ONE: Readonly<Record<string, Raise>> = {
  'reading SDK transaction': ({ sdk }, keys) =>
    sdk.transaction((t) => Promise.all(keys.map((key) => t.get(key)))),
  'reading EVAL': ({ redis }, keys) =>
    done(redis.ask('EVAL', "return redis.call('mget', unpack(KEYS))", keys.length, ...keys)),
  'reading EXEC': async ({ redis }, keys) => {
    await done(redis.ask('MULTI'))
    for (const key of keys) await done(redis.ask('GET', key))
    return done(redis.ask('EXEC'))
  },
}

export const PLAIN_SETS: Readonly<
  Record<string, (caller: Caller, key: string, value: number) => Promise<unknown>>
> = {
  'SDK set': ({ sdk }, key, value) => sdk.set(key, value),
  SET: ({ redis }, key, value) => done(redis.ask('SET', key, value)),
  'HTTP PUT': async ({ cluster, node }, key, value) => {
    const { status } = await ask(cluster, 'PUT', `/v1/keys/${key}`, { node, body: `${value}` })
    if (status !== 204) throw new Error(`${status}`)
  },
}

async function done<T = Answer[]>(answer: Promise<Answer>): Promise<T> {
  const found = await answer
  if (found instanceof Error) throw found
  return found as T
}
