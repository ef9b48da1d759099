import { acceptAsReported } from '../../../packages/kv/test/node/acceptance'
import { deepOnly, deepTest } from '../../tiers'
import { accept, expectWhole, fill, lose, options } from './operator'
import { Scene } from './scene'

async function beginToReplace({ cluster, client }: Scene, old: number): Promise<void> {
  const by = await cluster.startNewcomer()
  const replace = [{ old: cluster.contactPoints[old]!, by: cluster.contactPoints[by]! }]
  await client.members({ action: 'change', change: { replace } }, options)
}

test.each([
  [2, 'MANIFEST', 'promises'],
  ...deepOnly([2, 'promises', 'MANIFEST'], [3, 'MANIFEST', 'promises']),
] as const)(
  'two of %d replicas lose %s and %s: both wait for an operator, and all data stays',
  (nodes, first, second) =>
    Scene.run(async (scene) => {
      await fill(scene)
      await lose(scene, first, second)
      for (const node of [0, 1]) await accept(scene, node)
      await expectWhole(scene)
    }, nodes),
)

test('a loss is accepted while the other damaged replica is down: that one keeps its data', () =>
  Scene.run(async (scene) => {
    const { cluster } = scene
    await fill(scene)
    cluster.kill(1)
    cluster.machine(1).disk.unlink('/data/promises')
    await scene.sleep(5_000)
    acceptAsReported(scene.disk)
    await lose(scene, 'MANIFEST')
    await scene.sleep(5_000)
    await cluster.restart(1)
    await accept(scene, 1)
    await expectWhole(scene)
  }, 2))

deepTest('after a repair, an accepted loss does not hold up the next rebuild', () =>
  Scene.run(async (scene) => {
    await fill(scene)
    await lose(scene, 'promises', 'promises')
    for (const node of [0, 1]) await accept(scene, node)
    await expectWhole(scene)
    await scene.client.repair(options)
    await lose(scene, 'MANIFEST')
    await expectWhole(scene)
  }, 2),
)

test.each([[3, 2], ...deepOnly([3, 1], [2, 1], [4, 3])] as const)(
  'damage while the replication factor falls from %d to %d: both end',
  (nodes, to) =>
    Scene.run(async (scene) => {
      const change = (replicationFactor: number) =>
        scene.client.members({ action: 'change', change: { replicationFactor } }, options)
      await fill(scene)
      if (nodes > 3) await change(nodes)
      await expectWhole(scene)
      scene.cluster.kill(0)
      scene.disk.unlink('/data/MANIFEST')
      await scene.cluster.restart(0)
      await change(to)
      await expectWhole(scene)
    }, nodes),
)

deepTest.each([
  [3, 0],
  [3, 2],
  [2, 0],
  [2, 1],
])('node 0 of %d is damaged while node %d is replaced: both end', (nodes, old) =>
  Scene.run(async (scene) => {
    await fill(scene)
    await beginToReplace(scene, old)
    await lose(scene, 'MANIFEST')
    await expectWhole(scene)
  }, nodes),
)

deepTest(
  'damage while a dead node is replaced: two of three replicas, so an operator decides',
  () =>
    Scene.run(async (scene) => {
      await fill(scene)
      scene.cluster.kill(2)
      await lose(scene, 'promises')
      await beginToReplace(scene, 2)
      await accept(scene, 0)
      await expectWhole(scene)
    }),
)
