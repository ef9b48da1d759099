import type { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import type { DiskPlan } from './plan'

const LUMP_SHARE = 0.75
const BATCH_BYTES = 100_000
const ALL = { consistency: 'ALL' } as const

interface Shelf {
  prepare?(): Promise<unknown>
  write(entries: [name: string, value: string][]): Promise<unknown>
  read(names: string[]): Promise<unknown[]>
}

/** The values of a run: some spread over all partitions, and perhaps most in a single one. */
export class Data {
  private readonly batches: { shelf: Shelf; entries: [string, string][] }[] = []

  constructor(plan: DiskPlan, client: CassioClient) {
    const { seed, bytes, valueBytes, repeatedShare, lump } = plan
    const random = new KeyedRandom(seed, 'disks: values')
    const randomBytes = Math.round(valueBytes * (1 - repeatedShare) * 0.75)
    const value = () =>
      Buffer.from(random.bytes(randomBytes)).toString('base64').padEnd(valueBytes, '"unit":"kg",')
    const shelves = shelvesOf(client)
    const length = Math.floor(BATCH_BYTES / valueBytes)
    for (let at = 0; at < bytes; at += length * valueBytes) {
      const entries = Array.from({ length }, (_, i): [string, string] => [`${at}.${i}`, value()])
      this.batches.push({ shelf: shelves[at < bytes * LUMP_SHARE ? lump : 'none'], entries })
    }
  }

  async write(): Promise<void> {
    await this.batches[0]!.shelf.prepare?.()
    for (const { shelf, entries } of this.batches) await shelf.write(entries)
  }

  async isWhole(): Promise<boolean> {
    for (const { shelf, entries } of this.batches) {
      const values = await shelf.read(entries.map(([name]) => name))
      if (entries.some(([, value], i) => values[i] !== value)) return false
    }
    return true
  }
}

function shelvesOf(client: CassioClient): Record<DiskPlan['lump'], Shelf> {
  const tagged = () => client.keyspace('tenants').withPrefix('{large}')
  const { cql } = client
  return {
    none: {
      write: (entries) => client.setMany(entries, ALL),
      read: (names) => client.getMany(names),
    },
    'hash tag': {
      prepare: () => client.keyspaces.create('tenants', { hashTags: true }),
      write: (entries) => tagged().setMany(entries, ALL),
      read: (names) => tagged().getMany(names),
    },
    collection: {
      write: (entries) => client.hashAt('large').setMany(new Map(entries)),
      read: (names) => client.hashAt('large').getMany(names),
    },
    'CQL partition': {
      prepare: () => cql.execute('CREATE TABLE large (k int, c text, v text, PRIMARY KEY (k, c))'),
      write: (entries) =>
        Promise.all(
          entries.map((row) => cql.execute('INSERT INTO large (k, c, v) VALUES (0, ?, ?)', row)),
        ),
      async read(names) {
        const query = 'SELECT c, v FROM large WHERE k = 0 AND c IN ?'
        const { rows } = await cql.execute<{ c: string; v: string }>(query, [names])
        return names.map((name) => rows.find(({ c }) => c === name)?.v)
      },
    },
  }
}
