import type { CassioClient } from '@cassiopeia/client'
import type { ConsistencyLevel } from '@cassiopeia/protocol'

export interface Terms {
  readonly consistency: ConsistencyLevel
  readonly timeoutMs: number
  readonly signal?: AbortSignal
}
type Call = (client: CassioClient, keys: string[], value: unknown, terms: Terms) => Promise<unknown>

const entries = (keys: string[], value: unknown) => keys.map((key) => [key, value] as const)
const withoutLevel = ({ consistency: _, ...terms }: Terms) => terms

/** Calls that need only the replicas of their consistency level. */
export const PLAIN_CALLS = {
  set: (client, [key], value, terms) => client.set(key!, value, terms),
  get: (client, [key], _, terms) => client.get(key!, terms),
  del: (client, [key], _, terms) => client.del(key!, terms),
  has: (client, [key], _, terms) => client.has(key!, terms),
  setMany: (client, keys, value, terms) => client.setMany(entries(keys, value), terms),
  getMany: (client, keys, _, terms) => client.getMany(keys, terms),
  delMany: (client, keys, _, terms) => client.delMany(keys, terms),
  async scan(client, [key], _value, terms) {
    for await (const _ of client.scan({ ...terms, prefix: key!.slice(0, -1) }));
  },
} satisfies Record<string, Call>

/** Calls that need at least a majority of the home datacenter. */
export const ATOMIC_CALLS = {
  'conditional set': (client, [key], value, terms) =>
    client.set(key!, value, { ...terms, ifPresent: true }),
  'conditional setMany': (client, keys, value, terms) =>
    client.setMany(entries(keys, value), { ...terms, ifPresent: true }),
  'SERIAL set': (client, [key], value, terms) =>
    client.set(key!, value, { ...terms, consistency: 'SERIAL' }),
  'SERIAL get': (client, [key], _, terms) => client.get(key!, { ...terms, consistency: 'SERIAL' }),
  increment: (client, [key], _, terms) => client.increment(key!, 1, terms),
  touch: (client, [key], _, terms) => client.touch(key!, { ...terms, ttlMs: 3_600_000 }),
  update: (client, [key], value, terms) => client.update(key!, () => value, withoutLevel(terms)),
} satisfies Record<string, Call>

/** They need a majority too, and the client sends each commit only once. */
export const TRANSACTIONS = {
  'transaction that writes': (client, keys, value, terms) =>
    client.transaction((transaction) => {
      for (const key of keys) transaction.set(key, value)
    }, withoutLevel(terms)),
  'transaction that reads and writes': (client, keys, value, terms) =>
    client.transaction(async (transaction) => {
      await Promise.all(keys.map((key) => transaction.get(key)))
      transaction.set(keys[0]!, value)
    }, withoutLevel(terms)),
} satisfies Record<string, Call>

export const CALLS = { ...PLAIN_CALLS, ...ATOMIC_CALLS, ...TRANSACTIONS }
