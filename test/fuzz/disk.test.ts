/** Starts a node on a data directory in which one file is changed. */
import type { CassioClient } from '@cassiopeia/client'
import type { CassioError } from '@cassiopeia/protocol'
import { connectClient } from '../../packages/kv/test/node/support'
import { testSeeds } from '../seed'
import { fuzzNode } from './fuzzed-node'

const STARTS = 25
const KEYS = Array.from({ length: 12 }, (_, i) => `key/${i}`)
const valueFor = (key: string) => key.repeat(4_000)

async function fill(client: CassioClient): Promise<void> {
  await client.keyspaces.create('shop', { replicationFactor: 1 })
  await client.keyspace('shop').set('key', 'in shop')
  await client.set('deleted', 1)
  await client.increment('count')
  for (const key of KEYS) await client.set(key, valueFor(key))
  await client.del('deleted')
  await client.disconnect()
}

/** Returns the names of the reads with a wrong answer. Errors go to `onError`. */
async function wrongReads(client: CassioClient, onError: (error: CassioError) => void) {
  const reads: [name: string, read: () => Promise<unknown>, expected: unknown][] = [
    ['shop', () => client.keyspace('shop').get('key'), 'in shop'],
    ['deleted', () => client.get('deleted'), undefined],
    ['count', () => client.increment('count'), 2],
  ]
  for (const key of KEYS) reads.push([key, () => client.get(key), valueFor(key)])
  const wrong: string[] = []
  for (const [name, read, expected] of reads) {
    await read().then((value) => value === expected || wrong.push(name), onError)
  }
  await client.disconnect()
  return wrong
}

testSeeds('fuzz: files on disk: a right answer, or an error with a code', 1, (seed) =>
  fuzzNode(seed, { memtableBytes: 65_536 }, async ({ cluster, mutator, judge }) => {
    await cluster.run(fill(await connectClient(cluster)))
    await cluster.run(cluster.node(0).close())
    const { disk } = cluster.machine(0)
    const intact = new Map(disk.paths().map((path) => [path, disk.peek(path)]))
    expect([...intact.keys()].join()).toMatch(/tables\//)
    const restore = () => {
      cluster.kill(0)
      disk.wipe()
      for (const [path, bytes] of intact) disk.put(path, bytes)
    }
    for (let i = 0; i < STARTS; i += 1) {
      restore()
      const [path, bytes] = mutator.pick([...intact])
      // Headers and footers are a small part of a file, and have most of its structure.
      const from = mutator.pick([0, 0, Math.max(0, bytes.length - 200)])
      const to = mutator.pick([from + 200, bytes.length])
      const changed = mutator.bytes(bytes.subarray(from, to))
      disk.unlink(path)
      disk.put(path, Buffer.concat([bytes.subarray(0, from), changed, bytes.subarray(to)]))
      const onError = ({ code = 'CASSIO_INTERNAL', message }: CassioError) =>
        judge(() => `start ${i}, ${path}`, `${code} ${message}`)
      const isUp = await cluster.run(cluster.restart(0)).then(() => true, onError)
      if (!isUp) continue
      const wrong = await cluster.run(wrongReads(await connectClient(cluster), onError))
      // A log that ends early looks like one whose last write was torn.
      if (!path.includes('commit-log')) expect([i, path, wrong]).toEqual([i, path, []])
    }
    restore()
    await cluster.run(cluster.restart(0))
  }),
)
