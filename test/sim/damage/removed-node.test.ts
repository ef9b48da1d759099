import { damageFile } from './damages'
import { Scene } from './scene'

/** Removes node 0 as dead, and damages one of its files. @returns a function that starts it. */
async function removeAndDamage(scene: Scene, name: string, hasLearnt: boolean) {
  const { cluster, disk } = scene
  await scene.change()
  await scene.sleep(2_000)
  cluster.kill(0)
  await scene.sleep(12_000)
  await cluster.members.change({ remove: [cluster.contactPoints[0]!], replicationFactor: 2 })
  const start = () => cluster.restart(0, { rejoin: true, join: cluster.contactPoints.slice(1) })
  if (hasLearnt) {
    await start()
    while (!disk.paths().includes('/data/left')) await scene.sleep(1)
    cluster.kill(0)
  }
  damageFile(disk, `/data/${name}`, 'flip', new Map(), 0.5)
  return start
}

test('a node that has left rejoins although its identity is damaged', () =>
  Scene.run(async (scene) => {
    const { nodeId } = scene.cluster.node(0)
    const start = await removeAndDamage(scene, 'identity', true)
    await start()
    const node = scene.cluster.node(0)
    expect(node.nodeId).not.toBe(nodeId)
    expect((await node.formed).members).toHaveLength(3)
  }))

test.each([false, true])(
  'a removed node with a damaged map keeps its data, and says how to go on (it knew: %s)',
  (hasLearnt) =>
    Scene.run(async (scene) => {
      const start = await removeAndDamage(scene, 'cluster-map', hasLearnt)
      await expect(start()).rejects.toMatchObject({
        advice: 'Move /data away and keep it. Then start with an empty directory.',
      })
      expect(scene.disk.paths()).toContain('/data/MANIFEST')
    }),
)
