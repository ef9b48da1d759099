import type { SimProcess } from '@cassiopeia/env'
import {
  cellKey,
  FeatureLevel,
  FIRST_LOCAL_PARTITION,
  isLocalPartition,
  isTombstone,
  localKeyPrefix,
} from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import { NEVER_PROVEN } from '../../src'
import type { StoreEngine } from '../../src/engine/store-engine'
import { tableName } from '../../src/file-names'
import { isLocalTable } from '../../src/table/table-info'
import { TINY } from '../crash-workload'
import { makeCell, openClient, simulate, type TestClient, type TestOptions } from '../support'
import { numbers, readAllPages, UNLIMITED } from './range/range-support'

const LOCAL = FIRST_LOCAL_PARTITION
const keyOf = (slot: number | undefined, i: number) =>
  Buffer.concat([slot === undefined ? Buffer.of() : localKeyPrefix(slot), Buffer.from(`${i}-key`)])

const open = ({ ports }: SimProcess, options?: TestOptions) =>
  openClient(ports, { featureLevel: FeatureLevel.indexes, proof: NEVER_PROVEN, ...options })
const tablesOf = ({ store }: TestClient) => (store as StoreEngine).parts.tables.state.tables
const localCells = (client: TestClient) =>
  tablesOf(client).reduce((sum, table) => sum + (isLocalTable(table) ? table.info.cells : 0), 0)
const read = ({ store }: TestClient, slot: number, withTombstones = false) =>
  readAllPages(store, { partition: LOCAL + slot, withTombstones, ...UNLIMITED })

let ms = 0
function write(client: TestClient, slot: number | undefined, list: number[], tombstone = false) {
  ms += 1
  return Promise.all(
    list.map((i) => client.write(makeCell({ key: keyOf(slot, i), ms, tombstone }))),
  )
}

test('local partitions: observers, counts and the purge times leave them out', () => {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const [beforePurge, onVisible] = [jest.fn(), jest.fn()]
    const client = await open(node, { proof: { ...NEVER_PROVEN, beforePurge } })
    const { store } = client
    store.observe({ onVisible, onIngested() {} })
    await Promise.all([write(client, 4_095, [1, 2]), write(client, undefined, [1, 2])])
    expect(onVisible).toHaveBeenCalledTimes(2)
    for (const slot of [4_095, undefined]) await write(client, slot, [1], true)
    expect(store.stats()).toMatchObject({ cells: 2, tombstones: 1 })
    expect(store.stats().memory.memtables).toBeLessThan(2 ** 21)
    await store.compact()
    expect(store.stats()).toMatchObject({ cells: 2, tombstones: 1, tombstonesPurged: 1 })
    expect(beforePurge).not.toHaveBeenCalled()
    await store.close()
  })
})

test.each([
  ['without reads', 64 * 1_024, 0],
  ['with reads, in a memtable that never fills', 0, 10],
])('local partitions: endless changes %s: the dead cells stay few', (_, memtableBytes, reads) => {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const client = await open(node, { memtableBytes })
    for (const i of numbers(12)) await write(client, undefined, numbers(1_000, i * 1_000))
    await client.store.compact()
    const others = tablesOf(client)
    for (const round of numbers(byTier(20, 100))) {
      await write(client, 1, numbers(200, (round + 1) * 200))
      await write(client, 1, numbers(200, round * 200), true)
      for (const _ of numbers(reads)) await read(client, 1)
      await sim.sleep(1_000)
      expect((await read(client, 1, true)).length).toBeLessThan(2_000)
      expect(localCells(client)).toBeLessThan(2_000)
    }
    expect(tablesOf(client).filter((table) => !isLocalTable(table))).toEqual(others)
    await client.store.close()
  })
})

test('local partitions: a dropped one frees its space, though its table spans many', () => {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const client = await open(node)
    for (const slot of [undefined, 0, 9, 100]) await write(client, slot, numbers(100))
    await client.store.drop([LOCAL + 9])
    await sim.sleep(1_000)
    expect(localCells(client)).toBe(200)
    await client.store.close()
  })
})

test.each([true, false])('local partitions: damage stays on its side (local: %s)', (isLocal) => {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const first = await open(node)
    for (const slot of [undefined, 0, 2]) await write(first, slot, numbers(3))
    await first.store.flush()
    const { info } = tablesOf(first).find((table) => isLocalTable(table) === isLocal)!
    await first.store.close()
    node.disk.flipBit(`/data/tables/${tableName(info.number)}`, info.bytes * 8 - 1)
    const client = await open(node)
    const { store } = client
    await store.verify()
    const damaged = await store.damagedLocalPartitions()
    expect(damaged).toEqual(isLocal ? numbers(3, LOCAL) : [])
    expect((await store.damagedPartitions()).length === 0).toBe(isLocal)
    expect(store.stats().damages.length === 0).toBe(isLocal)
    expect(await (isLocal ? client.all() : read(client, 0))).toHaveLength(3)
    for (const i of numbers(50, 3)) {
      expect(client.read(keyOf(isLocal ? undefined : 0, i))).toBeUndefined()
    }
    for (const partition of damaged) await store.drop([partition])
    await sim.sleep(1_000)
    expect([await store.damagedLocalPartitions(), localCells(client)]).toEqual([
      [],
      isLocal ? 0 : 6,
    ])
    await store.close()
  })
})

testSeeds(
  'local partitions: writes, drops, merges and power cuts: as a model',
  byTier(1, 10),
  async (seed) => {
    const { sim, node } = simulate(seed)
    const random = sim.random('test')
    const model = new Map([undefined, 0, 1, 7].map((slot) => [slot, new Set<number>()]))
    for (const _ of numbers(12)) {
      await sim.run(async () => {
        const client = await open(node, { ...TINY, proof: NEVER_PROVEN })
        for (const _ of numbers(25)) {
          const [slot, live] = [...model][random.below(model.size)]!
          const cells = await (slot === undefined ? client.all() : read(client, slot))
          const found = cells
            .filter((cell) => !isTombstone(cell, 0))
            .map((cell) => cellKey(cell, 0))
          expect(found.map(String).sort()).toEqual([...live].map((i) => `${keyOf(slot, i)}`).sort())
          for (const table of tablesOf(client)) {
            expect(isLocalPartition(table.info.last.partition)).toBe(isLocalTable(table))
          }
          if (random.chance(0.03)) await client.store.compact()
          if (slot !== undefined && random.chance(0.05)) {
            await client.store.drop([LOCAL + slot])
            live.clear()
          }
          const [list, isDelete] = [numbers(20, random.below(150)), random.chance(0.4)]
          await write(client, slot, list, isDelete)
          for (const i of list) live[isDelete ? 'delete' : 'add'](i)
        }
      })
      node.powerCut()
      node.restart()
    }
  },
)

test('local partitions: deletes in the order of keys do not slow writes down', () => {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const client = await open(node)
    await write(client, 1, numbers(500))
    for (const i of numbers(20)) {
      await client.store.flush()
      await write(client, 1, [i], true)
    }
    expect((client.store as StoreEngine).parts.tables.backlog.runs).toBeLessThan(5)
    await client.store.close()
  })
})
