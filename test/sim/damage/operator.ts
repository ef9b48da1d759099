/** Steps of the scenes in which several replicas are damaged. */
import type { Scene } from './scene'

export const KEYS = Array.from({ length: 100 }, (_, i) => `key-${i}`)
export const options = { timeoutMs: 20_000 }

export async function fill(scene: Scene): Promise<void> {
  await Promise.all(KEYS.map((key) => scene.client.set(key, key, { consistency: 'ALL' })))
  await scene.change()
  await scene.sleep(2_000)
}

/** Restarts the first nodes, each without one file. Without `MANIFEST` a node has no data left. */
export async function lose({ cluster }: Scene, ...files: readonly string[]): Promise<void> {
  for (const [node, file] of files.entries()) {
    cluster.kill(node)
    cluster.machine(node).disk.unlink(`/data/${file}`)
  }
  await Promise.all(files.map((_, node) => cluster.restart(node)))
}

/** Does what the node's status says. */
export async function accept(scene: Scene, node: number): Promise<void> {
  const { cluster, client } = scene
  await scene.sleep(25_000)
  const status = await client.status(cluster.contactPoints[node])
  expect(JSON.stringify(status)).toContain('touch /data/accept-damage')
  cluster.machine(node).disk.put('/data/accept-damage', Buffer.alloc(0))
  await cluster.restart(node)
}

/** Waits until all nodes are ready, and nothing moves. */
export async function expectRest(scene: Scene): Promise<void> {
  const { cluster } = scene
  const unfinished = () =>
    cluster.contactPoints.flatMap((_, index) => {
      if (!cluster.isRunning(index)) return []
      const node = cluster.node(index)
      return node.unreadiness() ?? (node.context.view!.map.rows.size || [])
    })
  for (let look = 0; look < 60 && (look === 0 || unfinished().length > 0); look += 1) {
    await scene.sleep(3_000)
  }
  expect(unfinished()).toEqual([])
}

export async function expectWhole(scene: Scene): Promise<void> {
  await expectRest(scene)
  expect(await scene.client.getMany(KEYS, { consistency: 'ALL', ...options })).toEqual(KEYS)
}
