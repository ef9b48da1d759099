import { decodeResult, MessageType } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { insideOf } from '../../../../test/inside'
import { byTier, deepOnly } from '../../../../test/tiers'
import { collect, connectClient, failure, withCluster } from './support'
import { WireClient } from './wire-client'

async function entriesOf(source: AsyncIterable<{ key: string; value: unknown }>) {
  const entries: [string, unknown][] = []
  for await (const { key, value } of source) entries.push([key, value])
  return entries
}

describe('scan', () => {
  it('scan: values far larger than a page: every key once, in bounded pages', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from(
        { length: byTier(16, 60) },
        (_, i) => `key ${String(i).padStart(2, '0')}`,
      )
      for (const name of names) await cluster.run(client.set(name, Buffer.alloc(400_000, 1)))
      const seen: string[] = []
      await cluster.run(async () => {
        for await (const { key } of client.scan<Buffer>()) seen.push(key)
      })
      expect(seen.sort()).toEqual(names)
      const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
      wire.call(1, 'scan', { partition: 0, limit: 10_000, level: 'QUORUM', keysOnly: false })
      expect((await wire.next(MessageType.RESULT)).length).toBeLessThan(3_000_000)
      await cluster.run(client.disconnect())
    })
  })

  // Each table was opened and parsed once for every partition: 2,650 times on each node.
  it('scan: after a flush: tables are read a few times, and hardly for an absent prefix', async () => {
    await withCluster({ nodes: 1, seed: 7 }, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from({ length: 2_000 }, (_, i) => `key ${i}`)
      await cluster.run(client.setMany(names.map((name) => [name, 'x'.repeat(100)])))
      const store: CellStore = insideOf(cluster.node(0)).store
      await cluster.run(store.flush())
      const { disk } = cluster.machine(0)
      const walk = async (prefix: string) => {
        const before = disk.ioCalls
        let count = 0
        for await (const _ of client.keys({ prefix })) count += 1
        return { count, calls: disk.ioCalls - before }
      }
      const absent = await cluster.run(walk('none'))
      const all = await cluster.run(walk(''))
      expect([absent.count, all.count]).toEqual([0, names.length])
      expect(absent.calls + all.calls).toBeLessThan(100)
      await cluster.run(client.disconnect())
    })
  })

  it('scan: the disk is too slow for the time limit: the replicas stop reading', async () => {
    await withCluster({ nodes: 3, seed: 7, node: { readInPlace: false } }, async (cluster) => {
      const client = await connectClient(cluster)
      const { random } = cluster.clientPorts()
      const entries = Array.from({ length: 1_000 }, (_, i) => [`key ${i}`, random.bytes(2_000)])
      await cluster.run(client.setMany(entries as [string, Uint8Array][]))
      const stores = [0, 1, 2].map((i): CellStore => insideOf(cluster.node(i)).store)
      await cluster.run(Promise.all(stores.map((store) => store.flush())))
      let running = 0
      for (const [i, store] of stores.entries()) {
        cluster.machine(i).disk.faults.readDelayMs = 300
        const scanRange = store.scanRange.bind(store)
        store.scanRange = (range, visit) => {
          const counts = range.lower?.toString() === 'key' ? 1 : 0
          running += counts
          return scanRange(range, visit).finally(() => {
            running -= counts
          })
        }
      }
      const scan = collect(client.keys({ prefix: 'key', order: 'key', timeoutMs: 1_000 }))
      await expect(cluster.run(scan)).rejects.toMatchObject({ code: 'CASSIO_TIMEOUT' })
      await cluster.advance(700)
      expect(running).toBe(0)
      await cluster.run(client.disconnect())
    })
  })

  it('scan: the lowest key among large values: few of the other values are read', async () => {
    await withCluster({ nodes: 1, seed: 7 }, async (cluster) => {
      const client = await connectClient(cluster)
      const value = Buffer.alloc(5_000)
      await cluster.run(client.setMany(Array.from({ length: 200 }, (_, i) => [`key ${i}`, value])))
      await cluster.run(insideOf(cluster.node(0)).store.flush())
      const { disk } = cluster.machine(0)
      const before = disk.ioCalls
      const entries = await cluster.run(entriesOf(client.scan({ order: 'key', limit: 1 })))
      expect(entries).toEqual([['key 0', value]])
      expect(disk.ioCalls - before).toBeLessThan(50)
      await cluster.run(client.disconnect())
    })
  })

  // The same page was read again and again: without other nodes for ever, and the event loop stood still.
  it.each([1, 3])(
    'scan: a small value, then one that fills a page: the next page begins there (%d nodes)',
    async (nodes) => {
      await withCluster({ nodes, seed: 3 }, async (cluster) => {
        const client = await connectClient(cluster)
        const { valueBytesMax } = cluster.node(0).context.settings
        const names = Array.from({ length: 10 }, (_, i) => `key ${i}`)
        for (const [i, name] of names.entries()) {
          await cluster.run(client.set(name, Buffer.alloc(i % 2 === 0 ? 100 : valueBytesMax)))
        }
        let reads = 0
        for (let i = 0; i < nodes; i += 1) {
          const store: CellStore = insideOf(cluster.node(i)).store
          const scanRange = store.scanRange.bind(store)
          jest.spyOn(store, 'scanRange').mockImplementation((...call) => {
            reads += 1
            if (reads > 1_000) throw new Error('it reads without end')
            return scanRange(...call)
          })
        }
        for (const order of [undefined, 'key'] as const) {
          const entries = await cluster.run(entriesOf(client.scan(order && { order })))
          expect(entries.map(([key]) => key).sort()).toEqual(names)
        }
        await cluster.run(client.disconnect())
      })
    },
  )

  it.each([1, ...deepOnly(2)])(
    'scan: random keys, deletes and page sizes, one replica behind: agrees with get (seed %d)',
    async (seed) => {
      await withCluster({ nodes: 4, seed, node: { partitionBits: 10 } }, async (cluster) => {
        const random = cluster.simulation.random('scan')
        const client = await connectClient(cluster)
        const model = new Map<string, number>()
        for (let i = 0; i < 300; i += 1) {
          if (i === 150) cluster.kill(3)
          const key = `${'ab'[random.below(2)]!}${random.below(120)}`
          if (random.chance(0.25)) {
            await cluster.run(client.del(key))
            model.delete(key)
          } else {
            await cluster.run(client.set(key, i))
            model.set(key, i)
          }
        }
        await cluster.run(cluster.restart(3))
        await cluster.advance(3_000)
        for (const pageSize of [7, 1_000]) {
          for (const range of [
            {},
            { prefix: 'a' },
            { from: 'a5', to: 'b3' },
            { prefix: 'b', to: 'b7' },
          ]) {
            const { prefix = '', from = '', to = '~' } = range as Record<string, string>
            const expected = [...model].filter(
              ([key]) => key.startsWith(prefix) && key >= from && key < to,
            )
            const seen = await cluster.run(entriesOf(client.scan({ pageSize, ...range })))
            expect(new Map(seen)).toEqual(new Map(expected))
            expect(seen).toHaveLength(expected.length)
            const options = { pageSize, ...range, order: 'key' } as const
            const inOrder = await cluster.run(entriesOf(client.scan(options)))
            expect(inOrder).toEqual(expected.sort(([a], [b]) => (a < b ? -1 : 1)))
          }
        }
        await cluster.run(client.disconnect())
      })
    },
  )

  it('scan: replicas die while it runs: others take their part, each key comes once', async () => {
    await withCluster({ nodes: 5, seed: 3, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from({ length: 400 }, (_, i) => `key ${i}`).sort()
      await cluster.run(client.setMany(names.map((name) => [name, 1])))
      for (const order of ['partition', 'key'] as const) {
        const seen: string[] = []
        const walk = async () => {
          for await (const key of client.keys({ pageSize: 20, order })) {
            // Nobody has noticed yet when the next page is asked for.
            if (seen.length === 150) cluster.kill(order === 'key' ? 1 : 4)
            seen.push(key)
          }
        }
        await cluster.run(walk)
        expect([...seen].sort()).toEqual(names)
        if (order === 'key') expect(seen).toEqual(names)
        await cluster.run(cluster.restart(order === 'key' ? 1 : 4))
        await cluster.advance(3_000)
      }
      await cluster.run(client.disconnect())
    })
  })

  it('scan: two replicas have bad blocks in different partitions: every key comes', async () => {
    await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const random = cluster.simulation.random('values')
      const names = Array.from({ length: 200 }, (_, i) => `key ${i}`).sort()
      const entries = names.map((name) => [name, random.bytes(300)] as const)
      await cluster.run(client.setMany(entries, { consistency: 'ALL' }))
      for (const [i, share] of [0.2, 0.7].entries()) {
        await cluster.run(insideOf(cluster.node(i)).store.flush())
        const { disk } = cluster.machine(i)
        const table = disk.paths().find((path) => path.endsWith('.table'))!
        disk.flipBit(table, Math.floor(disk.peek(table).length * share) * 8)
      }
      for (const order of ['partition', 'key'] as const) {
        const seen = await cluster.run(collect(client.keys({ order, pageSize: 70 })))
        expect(order === 'key' ? seen : seen.sort()).toEqual(names)
      }
      for (const i of [0, 1])
        expect(JSON.stringify(cluster.machine(i).logLines())).toMatch('damaged')
      await cluster.run(client.disconnect())
    })
  })

  it('scan: a known bad block: the message names it once', async () => {
    await withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const random = cluster.simulation.random('values')
      const entries = Array.from({ length: 200 }, (_, i) => [`k${i}`, random.bytes(300)] as const)
      await cluster.run(client.setMany(entries))
      await cluster.run(insideOf(cluster.node(0)).store.flush())
      const { disk } = cluster.machine(0)
      disk.flipBit(disk.paths().find((path) => path.endsWith('.table'))!, 20_000 * 8)
      for (const options of [{}, {}, { prefix: 'k' }]) {
        const { message } = await cluster.run(failure(collect(client.scan(options))))
        expect(message.match(/is damaged/g)).toHaveLength(1)
      }
    })
  })

  it.each([
    ['one request takes most of the timeout', 'partition', 1, 45_000],
    ['expired values need several requests', 'partition', 14, 12_000],
    ['expired values need several requests', 'key', 14, 12_000],
  ] as const)('scan: a slow link: %s: it ends (by %s)', async (_, order, count, bytes) => {
    const node = { partitionBits: 10, replicationFactor: 2 }
    await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
      const client = await connectClient(cluster)
      const value = Buffer.alloc(bytes)
      const expiring = Array.from({ length: count }, (_, i) => [`k${i}`, value] as const)
      await cluster.run(client.setMany(expiring, { ttlMs: 1 }))
      await cluster.run(client.set('kz', 1))
      cluster.simulation.setLink({ bytesPerMs: 100 }, 'node-0', 'node-1')
      cluster.simulation.setLink({ bytesPerMs: 100 }, 'node-1', 'node-0')
      const scan = client.scan({ prefix: 'k', order, pageSize: 2, timeoutMs: 700 })
      expect(await cluster.run(entriesOf(scan))).toEqual([['kz', 1]])
    })
  })

  it('scan: many calls of deletePrefix at once: they stay below inFlightMax', async () => {
    await withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster, { inFlightMax: 20 })
      const prefixes = ['a', 'b', 'c', 'd', 'e', 'f']
      const keys = prefixes.flatMap((each) => Array.from({ length: 30 }, (_, i) => each + i))
      await cluster.run(client.setMany(keys.map((key) => [key, 1])))
      const reports = await cluster.run(Promise.all(prefixes.map((p) => client.deletePrefix(p))))
      expect(reports).toEqual(prefixes.map(() => ({ deleted: 30 })))
    })
  })

  it('scan: a range within one hash tag: needs only the replicas of that tag', async () => {
    await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.keyspaces.create('tags', { hashTags: true, replicationFactor: 1 }))
      const tags = client.keyspace('tags')
      await cluster.run(tags.setMany(['{a}1', '{a}2', '{a}3', '{b}1'].map((key) => [key, 1])))
      const keysTo = (to: string, order: 'partition' | 'key') =>
        cluster.run(collect(tags.keys({ from: '{a}1', to, order, pageSize: 1 })))
      expect(await keysTo('{b}2', 'key')).toHaveLength(4)
      const { address } = tags.where('{a}1').replicas[0]!
      cluster.kill(cluster.contactPoints.findIndex((each) => each !== address))
      for (const order of ['partition', 'key'] as const) {
        expect(await keysTo('{a}3', order)).toEqual(['{a}1', '{a}2'])
      }
      await cluster.run(client.disconnect())
    })
  })

  it('scan: deletePrefix and deleteAll: report count and progress, and touch no other key', async () => {
    await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from({ length: 2_500 }, (_, i) => `${i < 2_100 ? 'a' : 'b'}:${i}`)
      await cluster.run(client.setMany(names.map((name) => [name, 1])))
      const reports: number[] = []
      const onProgress = ({ deleted }: { deleted: number }) => reports.push(deleted)
      const options = { consistency: 'ONE', onProgress } as const
      expect(await cluster.run(client.deletePrefix('a:', options))).toEqual({ deleted: 2_100 })
      expect(reports).toEqual([1_000, 2_000, 2_100])
      expect(await cluster.run(client.deletePrefix('a:'))).toEqual({ deleted: 0 })
      await expect(client.deletePrefix('')).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
      expect(await cluster.run(entriesOf(client.scan()))).toHaveLength(400)
      expect(await cluster.run(client.deleteAll())).toEqual({ deleted: 400 })
      expect(await cluster.run(entriesOf(client.scan()))).toEqual([])
      await cluster.run(client.disconnect())
    })
  })

  it('scan: a page: never more cells than asked for', async () => {
    await withCluster(
      { nodes: 3, seed: 4, node: { replicationFactor: 1, partitionBits: 10 } },
      async (cluster) => {
        const client = await connectClient(cluster)
        for (let i = 0; i < 100; i += 1) await cluster.run(client.set(`k${i}`, i))
        const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
        for (const limit of [1, 3, 50]) {
          wire.call(1, 'scan', { partition: 0, limit, level: 'ONE', keysOnly: true })
          const page = decodeResult(await wire.next(MessageType.RESULT)) as { cells: unknown[] }
          expect(page.cells.length).toBeLessThanOrEqual(limit)
          expect(page.cells.length).toBeGreaterThan(0)
        }
        await cluster.run(client.disconnect())
      },
    )
  })
})
