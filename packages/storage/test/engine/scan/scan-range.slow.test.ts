import { KeyedRandom } from '@cassiopeia/env'
import { cellKey, keyHash } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { NEVER_PROVEN } from '../../../src/delete-log/tombstone-proof'
import { Visit } from '../../../src/store'
import { Table } from '../../../src/table/table'
import { makeStoreOld } from '../../old-formats'
import {
  copyCell,
  describeCells,
  Model,
  makeCell,
  openClient,
  PARTITIONS,
  simulate,
} from '../../support'

describe('store: scanRange', () => {
  testSeeds(
    'store: scanRange: random ranges over memory and tables: as the model',
    4,
    async (seed) => {
      const { sim, node } = simulate(seed)
      const random = new KeyedRandom(seed, 'ranges')
      await sim.run(async () => {
        const client = await openClient(node.ports, {
          memtableBytes: 16 * 1024,
          blockBytes: 512,
          // Tombstones are never removed. Otherwise the model would have to know when.
          proof: NEVER_PROVEN,
          readInPlace: seed % 2 === 0,
        })
        const model = new Model()
        const keyAt = (i: number) => `${'abc'[i % 3]}${String(i).padStart(4, '0')}`
        const bound = () => (random.chance(0.3) ? undefined : Buffer.from(keyAt(random.below(900))))
        for (let round = 0; round < 30; round += 1) {
          for (let i = 0; i < 60; i += 1) {
            const fields = { key: keyAt(random.below(900)), ms: 1 + round }
            const cell = makeCell(
              random.chance(0.2)
                ? { ...fields, tombstone: true }
                : { ...fields, value: 'x'.repeat(40) },
            )
            model.write(cell)
            await client.write(cell)
          }
          if (random.chance(0.2)) await client.store.flush()
          if (random.chance(0.1)) await client.store.compact()
          const all = Array.from({ length: PARTITIONS }, (_, partition) => partition)
          const partitions = all.filter(() => random.chance(0.6))
          const [lower, upper, afterKey] = [bound(), bound(), bound()]
          const [from, to] = [bound(), bound()]
          const except = from && to && { lower: from, upper: to }
          const isExcepted = (key: Buffer) =>
            except !== undefined && key.compare(except.lower) >= 0 && key.compare(except.upper) < 0
          const most = random.chance(0.3) ? random.below(4) : Number.POSITIVE_INFINITY
          const expected = partitions.flatMap((partition, i) =>
            model
              .scan(partition, i === 0 ? afterKey : undefined)
              .filter((cell) => lower === undefined || cellKey(cell, 0).compare(lower) >= 0)
              .filter((cell) => upper === undefined || cellKey(cell, 0).compare(upper) < 0)
              .filter((cell) => !isExcepted(cellKey(cell, 0)))
              .slice(0, most + 1),
          )
          const seen: Buffer[] = []
          const seenOf = new Map<number, number>()
          const range = { partitions, lower, upper, afterKey, except }
          await client.store.scanRange(range, (cell, at, partition) => {
            seen.push(copyCell(cell, at))
            const count = seenOf.get(partition) ?? 0
            seenOf.set(partition, count + 1)
            return count < most ? Visit.next : Visit.nextPartition
          })
          expect(describeCells(seen)).toEqual(describeCells(expected))
        }
        await client.store.close()
      })
    },
  )

  test('store: scanRange: absent keys, thousands of partitions: it yields to other work', async () => {
    const partitions = 4_096
    const partitionOf = (hash: number) => hash % partitions
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, { partitions, partitionOf, readInPlace: true })
      const { store } = client
      const ignore = { onWritten: () => {}, onWriteFailed: () => {} }
      for (let i = 0; i < 2 * partitions; i += 1) {
        const cell = makeCell({ key: `${'ac'[i % 2]}${i}`, ms: 1 })
        const key = cellKey(cell, 0)
        const hash = keyHash(key, 0, key.length)
        store.write(cell, 0, partitionOf(hash), hash, ignore, 0)
      }
      await store.flush()
      const range = {
        partitions: Array.from({ length: partitions }, (_, partition) => partition),
        lower: Buffer.from('b'),
        upper: Buffer.from('c'),
      }
      const visited: string[] = []
      const look = () =>
        store.scanRange(range, (cell, at) => {
          visited.push(cellKey(cell, at).toString())
          return Visit.next
        })
      await look()
      let turns = 0
      let isOver = false
      const count = () => {
        turns += 1
        if (!isOver) node.ports.timers.soon(count)
      }
      node.ports.timers.soon(count)
      await look()
      isOver = true
      expect(visited).toEqual([])
      // Without any turn, a scan would block the event loop for longer the more partitions there
      // are.
      expect(turns).toBeGreaterThan(0)
      await store.close()
    })
  })

  test('store: scanRange: absent keys, again and again: tables of format 1 are skipped', async () => {
    const { sim, node } = simulate(1)
    const look = jest.spyOn(Table.prototype, 'cachedBlock')
    await sim.run(async () => {
      const client = await openClient(node.ports)
      const add = (key: string) => client.write(makeCell({ key, ms: 1 }))
      for (let i = 0; i < 200; i += 1) await add(`${i % 2 === 0 ? 'cart' : 'user'}:${i}:x`)
      await client.store.flush()
      await client.store.close()
      await makeStoreOld(node.ports.disk)
      const { store } = await openClient(node.ports, { readInPlace: true })
      const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition)
      const scan = async (lower: string, upper: string) => {
        const found: string[] = []
        const range = { partitions, lower: Buffer.from(lower), upper: Buffer.from(upper) }
        await store.scanRange(range, (cell, at) => {
          found.push(cellKey(cell, at).toString())
          return Visit.next
        })
        return found
      }
      expect(await scan('order:', 'order;')).toEqual([])
      expect(look).toHaveBeenCalled()
      await sim.sleep(1_000)
      look.mockClear()
      expect(await scan('order:', 'order;')).toEqual([])
      expect(await scan('cart:7:', 'cart:7;')).toEqual([])
      expect(look).not.toHaveBeenCalled()
      expect(await scan('cart:8:', 'cart:8;')).toEqual(['cart:8:x'])
      await store.close()
    })
    look.mockRestore()
  })
})
