import { KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, ConsistencyLevel, generationPrefix } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../test/seed'
import { byTier, deepTest } from '../../../../../test/tiers'
import { partitionOfPrefix } from '../../../src/services/collections/generation-keys'
import { withCluster } from '../../node/support'
import { unstampedCell } from '../../replication/coordinator/partition-cells'
import { askerOf, colocatedKeysOf, counted, expectCells, numbered, QUICK } from './support'

const SEED = chooseSeed()
const MIB = 1024 * 1024

describe('generation sweeper', () => {
  test.each([1, 3])('%i nodes: DEL, SET, expiry, RENAME and FLUSHALL: all cells go', (nodes) =>
    withCluster({ nodes, seed: 1, node: QUICK }, async (cluster) => {
      const ask = await askerOf(cluster)
      for (const key of ['deleted', 'set', 'expired', 'replaced', 'kept']) {
        await ask('SADD', key, ...numbered(key === 'deleted' ? 1_200 : 10))
      }
      await ask('DEL', 'deleted')
      await ask('SET', 'set', 'text')
      await ask('PEXPIRE', 'expired', 500)
      await ask('RENAME', 'kept', 'replaced')
      await expectCells(cluster, 11)
      expect(await ask('SMEMBERS', 'replaced')).toHaveLength(10)
      await ask('FLUSHALL')
      await expectCells(cluster, 0)
      // The leaders of both its partitions may remove a renamed collection.
      expect(counted(cluster, 'generationsRemoved')).toBeGreaterThanOrEqual(5)
      expect(counted(cluster, 'elementsRemoved')).toBeGreaterThanOrEqual(1_240)
    }),
  )

  test.each([1, 3])('%i nodes: one transaction fills and renames a key: its cells stay', (nodes) =>
    withCluster(
      { nodes, seed: 1, node: QUICK, tuning: { 'transactions.read-at-hand': false } },
      async (cluster) => {
        const ask = await askerOf(cluster)
        await ask('MULTI')
        await ask('RPUSH', 'draft', 'a', 'b')
        await ask('RENAME', 'draft', 'list')
        expect(await ask('EXEC')).toEqual([2, 'OK'])
        await cluster.advance(3 * QUICK.repairIntervalMs)
        await expectCells(cluster, 3, 0)
        expect(await ask('LRANGE', 'list', 0, -1)).toEqual(['a', 'b'])
        expect(counted(cluster, 'generationsEnded')).toBe(0)
        await ask('DEL', 'list')
        await expectCells(cluster, 0)
      },
    ),
  )

  test('searches are rare: a DEL and an expiry are noticed within seconds', () =>
    withCluster(
      { nodes: 3, seed: 2, node: { ...QUICK, repairIntervalMs: 1e6 } },
      async (cluster) => {
        const ask = await askerOf(cluster)
        for (const key of ['a', 'b']) await ask('SADD', key, ...numbered(50))
        await ask('DEL', 'a')
        await ask('PEXPIRE', 'b', 2_000)
        // First cell and mark stay until repair has proven the partition.
        await expectCells(cluster, 4, 12_000)
      },
    ))

  test('a cell has reached only a minority: it is deleted after the proof', () =>
    withCluster({ nodes: 3, seed: 3, node: { ...QUICK, antiEntropy: false } }, async (cluster) => {
      const ask = await askerOf(cluster)
      await ask('SADD', 'a', 'x')
      const { context, coordinator } = cluster.node(0)
      const prefix = generationPrefix(
        Buffer.from('a'),
        (await cluster.run(context.keyService.readLatest(Buffer.from('a'))))!.bytes,
      )
      const late = unstampedCell(Buffer.concat([prefix, Buffer.from('\x02late')]), 'v')
      coordinator.shared.stamper.stamp(late, CELL_STAMP_AT)
      await ask('DEL', 'a')
      await cluster.advance(10_000)
      expect(counted(cluster, 'elementsRemoved')).toBe(1)
      const partition = partitionOfPrefix(prefix, QUICK.partitionBits)
      const deadlineMs = context.nowMs() + 1_000
      await cluster.run(
        coordinator.partitions.mutate(partition, [late], ConsistencyLevel.ONE, deadlineMs),
      )
      await cluster.advance(5_000)
      await expectCells(cluster, 3, 0)
      for (const node of [0, 1, 2]) await cluster.run(cluster.restart(node, { antiEntropy: true }))
      await expectCells(cluster, 0)
    }))

  test('the disk is full: the elements of a deleted collection are deleted all the same', () =>
    withCluster(
      { nodes: 1, seed: 6, node: { ...QUICK, diskReserveBytes: 8 * MIB } },
      async (cluster) => {
        await (await askerOf(cluster))('SADD', 'a', ...numbered(100))
        await cluster.advance(100)
        const { disk } = cluster.machine(0)
        disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
        await cluster.run(cluster.restart(0))
        const ask = await askerOf(cluster)
        expect(await ask('SET', 'b', 'v')).toMatch(/CASSIO_DISK_FULL/)
        expect(await ask('DEL', 'a')).toBe(1)
        await expectCells(cluster, 1, 15_000)
      },
    ))

  test('a list was trimmed and then rests: the cells outside it go', () =>
    withCluster({ nodes: 1, seed: 4, node: QUICK }, async (cluster) => {
      const ask = await askerOf(cluster)
      await ask('RPUSH', 'list', ...numbered(4_000))
      await ask('LTRIM', 'list', -2, -1)
      await expectCells(cluster, 3)
      expect(await ask('LRANGE', 'list', 0, -1)).toEqual(numbered(2, 3_998))
    }))

  test('a search: reads no element, and nothing if no cell has arrived since the last one', () =>
    withCluster({ nodes: 1, seed: 5, node: { ...QUICK, antiEntropy: false } }, async (cluster) => {
      const ask = await askerOf(cluster)
      const { store } = cluster.node(0).coordinator.shared
      const ranges = jest.spyOn(store, 'readRange')
      await ask('SET', 'plain', 'v')
      await cluster.advance(10_000)
      expect(ranges).not.toHaveBeenCalled()
      await ask('SADD', 'a', ...numbered(300))
      await cluster.advance(10_000)
      const limits = ranges.mock.calls.map(([{ cellsMax }]) => cellsMax)
      expect(limits).toEqual([2, 2])
    }))

  deepTest(`renames, deletes and kills at random (seed ${SEED}): only live cells stay`, () =>
    withCluster({ nodes: 4, seed: SEED, node: QUICK }, async (cluster) => {
      const random = new KeyedRandom(String(SEED), 'generations')
      const ask = await askerOf(cluster)
      const model = new Map<string, Set<string>>()
      const pick = () => `k${random.below(6)}`
      const steps = byTier(30, 70)
      for (let step = 0; step < steps; step += 1) {
        if (step === steps / 2) {
          const node = 1 + random.below(3)
          cluster.kill(node)
          await cluster.advance(3_000)
          await cluster.run(cluster.restart(node))
          await cluster.advance(3_000)
        }
        const [key, other, choice] = [pick(), pick(), random.below(8)]
        const found = model.get(key)
        if (found === undefined || choice < 2) {
          expect(await ask('SADD', key, `m${step}`, `n${step}`)).toBe(2)
          model.set(key, new Set([...(found ?? []), `m${step}`, `n${step}`]))
        } else if (choice < 6) {
          expect(await ask('RENAME', key, other)).toBe('OK')
          model.delete(key)
          model.set(other, found)
        } else if (choice === 6 && key !== other) {
          expect(await ask('COPY', key, other, 'REPLACE')).toBe(1)
          model.set(other, found)
        } else {
          expect(await ask('DEL', key)).toBe(1)
          model.delete(key)
        }
        await cluster.advance(random.below(300))
      }
      await cluster.advance(25_000)
      const cells = new Set<string>()
      for (const node of [0, 1, 2, 3]) {
        for (const key of await colocatedKeysOf(cluster, node)) cells.add(key.toString('hex'))
      }
      expect(cells.size).toBe([...model.values()].reduce((sum, { size }) => sum + size + 1, 0))
      for (const [key, members] of model) {
        expect(new Set((await ask('SMEMBERS', key)) as string[])).toEqual(members)
      }
    }),
  )
})
