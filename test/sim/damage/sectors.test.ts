import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import { deepOnly } from '../../tiers'
import { expectWhole, fill, options } from './operator'
import { Scene } from './scene'

test.each([
  ['.log', 0.9, 'replicas'],
  ...deepOnly(
    ['.log', 0, 'replicas'],
    ['.table', 0.3, 'blocks'],
    ['.table', 0.999, 'blocks'],
    ['.values', 0.3, 'blocks'],
    ['MANIFEST', 0, 'replicas'],
    ['promises', 0, 'replicas'],
    ['raft', 0.5, 'votes'],
    ['cluster-map', 0.5, ''],
    ['clock.entries', 0, ''],
    ['mark', 0, ''],
    ['.hints', 0, ''],
  ),
] as const)('bad sector in %s, at %d: no wrong answer, and repaired', (ending, share, lost) =>
  Scene.run(async (scene) => {
    await scene.prepare()
    const path = scene.disk.paths().findLast((each) => each.endsWith(ending))!
    const usedBytes = scene.disk.peek(path).findLastIndex((byte) => byte !== 0)
    scene.disk.breakSector(path, Math.floor(share * usedBytes))
    expect(await scene.restart()).toBeUndefined()
    await scene.expectRepair()
    expect(scene.lost).toBe(lost)
  }),
)

/** Writes a table of many blocks on node `node`. @returns its path. */
async function writeTable({ cluster, client }: Scene, node: number, keys: number): Promise<string> {
  for (let from = 0; from < keys; from += 100) {
    const pairs = Array.from({ length: 100 }, (_, i) => [`k${from + i}`, 'x'.repeat(500)] as const)
    await client.setMany(pairs, { consistency: 'ALL', ...options })
  }
  const { store } = partsOf(cluster, node)
  await store.flush()
  await store.compact()
  // The merged tables are removed meanwhile.
  await cluster.simulation.sleep(2_000)
  const { disk } = cluster.machine(node)
  const tables = disk.paths().filter((each) => each.endsWith('.table'))
  return tables.sort((a, b) => disk.peek(b).length - disk.peek(a).length)[0]!
}

test('a sector goes bad while the node runs: a compaction finds it, and it is repaired', () =>
  Scene.run(async (scene) => {
    const path = await writeTable(scene, 0, 200)
    scene.disk.breakSector(path, 9_000)
    await fill(scene)
    const { store } = partsOf(scene.cluster, 0)
    await store.flush()
    await store.compact()
    expect(scene.lost).toBe('blocks')
    await scene.sleep(15_000)
    await expectWhole(scene)
    expect(await store.damagedPartitions()).toEqual([])
  }))

// With 200 keys the sector holds the top index, so nearly all partitions have to wait.
test.each([[1_000, 1], ...deepOnly([200, 1], [20_000, 1], [20_000, 100])] as const)(
  'a second node has %d keys and %d bad sectors: a rebuild waits for their partitions alone',
  (keys, sectors) =>
    Scene.run(async (scene) => {
      const { cluster } = scene
      const path = await writeTable(scene, 1, keys)
      await cluster.restart(1)
      const { disk } = cluster.machine(1)
      for (let i = 0; i < sectors; i += 1) disk.breakSector(path, 9_000 + i * 4_096)
      cluster.kill(0)
      scene.disk.unlink('/data/promises')
      await cluster.restart(0)
      const left = async () => {
        const rebuilt = /(\d+) of 1024/.exec(cluster.node(0).unreadiness() ?? '')?.[1]
        const damaged = await partsOf(cluster, 1).store.damagedPartitions()
        return 1_024 - Number(rebuilt) - damaged.length
      }
      for (let look = 0; look < 120 && (await left()) !== 0; look += 1) await scene.sleep(5_000)
      expect(await left()).toBe(0)
    }),
)
