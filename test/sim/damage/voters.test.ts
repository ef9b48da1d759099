import { pack } from '@cassiopeia/protocol'
import { writeRecord } from '@cassiopeia/storage'
import type { Membership } from '../../../packages/kv/src/cluster/topology/membership'
import { acceptAsReported } from '../../../packages/kv/test/node/acceptance'
import { deepOnly } from '../../tiers'
import { type Copy, copyOf, putBack } from './damages'
import { expectWhole, fill, options } from './operator'
import { Scene } from './scene'

const RUNNING_MS = 12_000

const indexes = ({ cluster }: Scene) => [...cluster.contactPoints.keys()]
const authorityOf = ({ cluster }: Scene, node: number) =>
  (Reflect.get(cluster.node(node), 'membership') as Membership).changes.authority

/** The nodes, with the voters first. */
function byVote(scene: Scene): number[] {
  const rank = (node: number) => Number(authorityOf(scene, node).voters.length === 0)
  return indexes(scene).sort((a, b) => rank(a) - rank(b))
}

/** Starts the nodes whenever they have stopped, as `cassio node` does. */
async function supervise(scene: Scene, nodes: readonly number[], ms: number): Promise<void> {
  const starting = new Set<number>()
  for (let waited = 0; waited < ms; waited += 1_000) {
    for (const node of nodes) {
      if (scene.cluster.isRunning(node) || starting.has(node)) continue
      starting.add(node)
      const started = scene.cluster.restart(node).catch(() => {})
      void started.then(() => starting.delete(node))
    }
    await scene.sleep(1_000)
  }
}

function remove({ cluster }: Scene, nodes: readonly number[], file: string): void {
  for (const node of nodes) {
    cluster.kill(node)
    cluster.machine(node).disk.unlink(`/data/${file}`)
  }
}

async function accept(scene: Scene, nodes: readonly number[]): Promise<void> {
  for (const node of nodes) {
    scene.cluster.kill(node)
    acceptAsReported(scene.cluster.machine(node).disk)
  }
  await Promise.all(nodes.map((node) => scene.cluster.restart(node)))
}

function create({ client }: Scene, name: string): Promise<unknown> {
  return client.keyspaces.create(name, { timeoutMs: 30_000 })
}

/** Expects that the map can change, and that these nodes then have the same one. */
async function expectOneMap(scene: Scene, nodes: readonly number[], kept: string): Promise<void> {
  await create(scene, 'last')
  await scene.sleep(3_000)
  const mapsNow = () => nodes.map((node) => scene.cluster.node(node).context.view!.map)
  // A rebuild may still change the map, and each change takes some milliseconds to spread.
  const isSpreading = () => new Set(mapsNow().map(({ epoch }) => epoch)).size > 1
  for (let waited = 0; waited < 1_000 && isSpreading(); waited += 10) await scene.sleep(10)
  const maps = mapsNow()
  for (const map of maps) expect(map).toEqual(maps[0])
  expect(maps[0]!.members).toHaveLength(scene.cluster.contactPoints.length)
  expect(maps[0]!.keyspaces!.map(({ name }) => name)).toContain(kept)
  expect(nodes.filter((node) => authorityOf(scene, node).isLeader)).toHaveLength(1)
}

async function prepare(scene: Scene): Promise<number[]> {
  await fill(scene)
  await create(scene, 'first')
  await scene.sleep(2_000)
  return byVote(scene)
}

function restore({ cluster }: Scene, nodes: readonly number[], copies: readonly Copy[]): void {
  for (const [at, node] of nodes.entries()) {
    cluster.kill(node)
    putBack(cluster.machine(node).disk, copies[at]!)
  }
}

test.each([[2, 3], [3, 3], ...deepOnly([3, 4], [2, 5], [3, 5], [5, 5], [5, 6])] as const)(
  'voters: %d in a cluster of %d lose their Raft state: they get a leader by themselves',
  (count, nodes) =>
    Scene.run(async (scene) => {
      const all = await prepare(scene)
      remove(scene, all.slice(0, count), 'raft')
      await supervise(scene, all, 5_000)
      await expectOneMap(scene, all, 'first')
      await expectWhole(scene)
    }, nodes),
)

test('voters: one is dead, and one has lost its state: the accepted node votes again', () =>
  Scene.run(async (scene) => {
    await prepare(scene)
    const [dead, damaged] = indexes(scene).filter((node) => !authorityOf(scene, node).isLeader)
    scene.cluster.kill(dead!)
    remove(scene, [damaged!], 'raft')
    await accept(scene, [damaged!])
    const left = indexes(scene).filter((node) => node !== dead)
    await expectOneMap(scene, left, 'first')
  }))

test.each([
  ['an intact voter', [2]],
  ['the voter without a state', [1]],
  ...deepOnly(['a node without a vote', [3]], ['all nodes', [1, 2, 3]]),
] as const)('voters: most answer, but none leads: --recover on %s removes nobody', (_, chosen) =>
  Scene.run(async (scene) => {
    const { cluster } = scene
    const all = await prepare(scene)
    const recover = cluster.node(0).epoch
    cluster.kill(all[0]!)
    remove(scene, [all[1]!], 'raft')
    await cluster.restart(all[1]!)
    await Promise.all(chosen.map((at) => cluster.restart(all[at]!, { recover })))
    await scene.sleep(30_000)
    await create(scene, 'second')
    await cluster.restart(all[0]!)
    await expectOneMap(scene, all, 'second')
  }, 4),
)

test.each([[2, 3], ...deepOnly([2, 4], [3, 4], [3, 5], [4, 5])] as const)(
  'voters: %d in a cluster of %d are restored from snapshots: one acceptance each is enough',
  (count, nodes) =>
    Scene.run(async (scene) => {
      const all = await prepare(scene)
      const restored = all.slice(0, count)
      const copies = restored.map((node) => copyOf(scene.cluster.machine(node).disk))
      await create(scene, 'second')
      await scene.sleep(RUNNING_MS)
      restore(scene, restored, copies)
      await supervise(scene, restored, 5_000)
      await accept(scene, restored)
      await expectOneMap(scene, all, 'second')
      await expectWhole(scene)
    }, nodes),
)

test.each([3, ...deepOnly(4, 5)])(
  'voters: all %d nodes lose their maps: after acceptance, the voters use their logs',
  (nodes) =>
    Scene.run(async (scene) => {
      const all = await prepare(scene)
      remove(scene, all, 'cluster-map')
      await supervise(scene, all, 3_000)
      const log = JSON.stringify(scene.cluster.machine(all[0]!).logLines())
      expect(log).toContain('touch /data/accept-damage')
      for (const node of all) {
        scene.cluster.kill(node)
        scene.cluster.machine(node).disk.put('/data/accept-damage', Buffer.alloc(0))
      }
      await Promise.all(all.map((node) => scene.cluster.restart(node)))
      await expectOneMap(scene, all, 'first')
      await expectWhole(scene)
    }, nodes),
)

function leaderFirst(scene: Scene): [number, number, number] {
  const rank = (node: number) => Number(!authorityOf(scene, node).isLeader)
  return indexes(scene).sort((a, b) => rank(a) - rank(b)) as [number, number, number]
}

test.each([3, ...deepOnly(1)])(
  'voters: only a silent voter knows %d changes: its return undoes no later ones',
  (count) =>
    Scene.run(async (scene) => {
      const { cluster, client } = scene
      await prepare(scene)
      const [silent, damaged, behind] = leaderFirst(scene)
      cluster.kill(behind)
      // A change is sent only once, so the client must first notice that the node is gone.
      await scene.sleep(100)
      const older = copyOf(cluster.machine(damaged).disk)
      for (let i = 0; i < count; i += 1) await create(scene, `forgotten${i}`)
      await client.keyspace('forgotten0').set('old', 1, options)
      cluster.kill(silent)
      restore(scene, [damaged], [older])
      remove(scene, [damaged], 'raft')
      await cluster.restart(behind)
      await accept(scene, [damaged])
      await create(scene, 'second')
      await client.keyspace('second').set('new', 1, options)
      await supervise(scene, indexes(scene), 5_000)
      await expectOneMap(scene, indexes(scene), 'second')
      const all = { consistency: 'ALL', ...options } as const
      expect(await client.keyspace('second').getMany(['old', 'new'], all)).toEqual([undefined, 1])
    }),
)

/**
 * Leaves the leader with a change that only its log has, and without its map. All nodes are down.
 * @returns the nodes, the former leader first.
 */
async function loseMapAfterChange(scene: Scene): Promise<[number, ...number[]]> {
  const { cluster } = scene
  await prepare(scene)
  const [former, ...others] = leaderFirst(scene)
  for (const node of others) cluster.kill(node)
  const { epoch, members } = cluster.node(former).context.view!.map
  const change = { epoch, members: members.map((member) => ({ ...member, rack: 'overruled' })) }
  await Promise.race([authorityOf(scene, former).propose(change), scene.sleep(500)])
  remove(scene, [former], 'cluster-map')
  return [former, ...others]
}

function racksOf({ cluster }: Scene, node: number): unknown[] {
  return cluster.node(node).context.view!.map.members.map(({ rack }) => rack)
}

test('voters: a map is lost, and the last change in the log was overruled: it is not used', () =>
  Scene.run(async (scene) => {
    const [former, ...others] = await loseMapAfterChange(scene)
    await Promise.all(others.map((node) => scene.cluster.restart(node)))
    await create(scene, 'second')
    await accept(scene, [former])
    await expectOneMap(scene, indexes(scene), 'second')
  }))

test.each([
  ['another change', ['second'], false],
  ...deepOnly(['no change', [], false], ['a change, and the voter restarts', ['second'], true]),
] as const)('voters: a map from the log is overruled by %s: it is replaced', (_, names, restarts) =>
  Scene.run(async (scene) => {
    const { cluster } = scene
    const [former, ...others] = await loseMapAfterChange(scene)
    await Promise.all(others.map((node) => cluster.restart(node)))
    for (const name of names) await create(scene, name)
    await scene.sleep(10_000)
    for (const node of others) cluster.kill(node)
    await accept(scene, [former])
    expect(racksOf(scene, former)).toContain('overruled')
    if (restarts) cluster.kill(former)
    await Promise.all(others.map((node) => cluster.restart(node)))
    await supervise(scene, [former], 20_000)
    await expectOneMap(scene, indexes(scene), names[0] ?? 'first')
    for (const node of indexes(scene)) expect(racksOf(scene, node)).not.toContain('overruled')
    await expectWhole(scene)
    expect(JSON.stringify(cluster.machine(former).logLines())).toContain('has repaired itself')
  }),
)

test('voters: a map from the log is overruled, and the node no longer votes: it is replaced', () =>
  Scene.run(async (scene) => {
    const [former, ...others] = await loseMapAfterChange(scene)
    await accept(scene, [former])
    // No Raft message reaches the node, as after a change of voters.
    jest.spyOn(authorityOf(scene, former), 'onMessage').mockReturnValue()
    jest.spyOn(authorityOf(scene, former), 'tick').mockReturnValue()
    await Promise.all(others.map((node) => scene.cluster.restart(node)))
    for (const name of ['second', 'third']) await create(scene, name)
    await supervise(scene, [former], 45_000)
    await expectOneMap(scene, indexes(scene), 'second')
    for (const node of indexes(scene)) expect(racksOf(scene, node)).not.toContain('overruled')
  }))

test('voters: an earlier release has marked two states as outdated: they are learnt again', () =>
  Scene.run(async (scene) => {
    await create(scene, 'first')
    const [, ...followers] = leaderFirst(scene)
    for (const node of followers) {
      const state = { ...authorityOf(scene, node).voterState!.state, outdated: true }
      scene.cluster.kill(node)
      const { disk } = scene.cluster.machine(node).restart()
      await writeRecord(disk, '/data/raft', pack({ format: 1, state }))
    }
    await supervise(scene, followers, 5_000)
    await expectOneMap(scene, indexes(scene), 'first')
  }))
