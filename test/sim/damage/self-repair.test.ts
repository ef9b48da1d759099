import { DiskMark } from '../../../packages/kv/src/cluster/topology/disk-mark'
import { SetAside } from '../../../packages/kv/src/node/set-aside'
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import { deepTest } from '../../tiers'
import { copyOf, damageFile, putBack } from './damages'
import { expectRest, expectWhole, fill, KEYS, lose, options } from './operator'
import { Scene } from './scene'

const newestSegment = (scene: Scene) =>
  scene.disk
    .paths()
    .sort()
    .findLast((path) => path.endsWith('.log'))!

test('an old copy of a directory is noticed after all nodes have restarted', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    await scene.prepare()
    putBack(disk, scene.older)
    await scene.restart()
    expect(cluster.isRunning(0)).toBe(false)
    await cluster.restart(0)
    await scene.expectRepair()
    expect(scene.lost).toBe('replicas,votes')
  }))

deepTest('the repair is shown, and survives power cuts and damage to its own record', () =>
  Scene.run(async (scene) => {
    const { cluster, client, disk } = scene
    await scene.prepare()
    for (const name of ['MANIFEST', 'raft']) disk.flipBit(`/data/${name}`, 200)
    await cluster.restart(2)
    for (let ms = 0.25; ms < 200; ms *= 1.2) {
      cluster.restart(0).catch(() => {})
      await scene.sleep(ms)
      cluster.powerCut(0)
    }
    await cluster.restart(0)
    await scene.sleep(5_000)
    await scene.read()
    const progress = /repairs itself, 0 of \d+ partitions/
    expect(JSON.stringify(cluster.node(0).unreadiness())).toMatch(progress)
    expect(JSON.stringify(await client.status(cluster.contactPoints[0]))).toMatch(progress)
    expect(JSON.stringify(cluster.machine(0).logLines())).toMatch(progress)
    expect(cluster.node(0).reports.metrics()).toMatch(
      /^cassiopeia_self_repair_partitions\S* [1-9]/m,
    )
    cluster.kill(0)
    disk.unlink('/data/losses')
    await scene.restart()
    for (let ms = 300; ms < 3_000; ms *= 1.3) {
      await scene.sleep(ms)
      await scene.change()
      cluster.powerCut(0)
      await cluster.restart(0)
      await scene.read()
    }
    await scene.expectRepair()
    expect(cluster.node(0).reports.metrics()).toMatch(/^cassiopeia_self_repair_partitions\S* 0/m)
  }),
)

test('a power cut of all nodes is no damage: two of them serve at once', () =>
  Scene.run(async (scene) => {
    const { cluster } = scene
    for (let round = 0; round < 6; round += 1) {
      await scene.change()
      const changing = scene.change()
      await scene.sleep(round)
      for (const node of [0, 1, 2]) cluster.powerCut(node)
      await changing
      await Promise.all([cluster.restart(0), cluster.restart(1)])
      await scene.sleep(1_500)
      expect(await scene.read()).toBe(0)
      await cluster.restart(2)
    }
    expect(scene.lost).toBe('')
  }))

test('a node with the only copy changes nothing until an operator accepts the damage', () =>
  Scene.run(async (scene) => {
    const { cluster, client, disk } = scene
    await scene.change()
    await client.set('last', 'x'.repeat(2_000))
    await scene.sleep(2_000)
    cluster.kill(0)
    damageFile(disk, newestSegment(scene), 'flip', new Map(), 0.9)
    const segment = copyOf(disk).get(newestSegment(scene))
    for (let i = 0; i < 2; i += 1) {
      await expect(cluster.restart(0)).rejects.toMatchObject({
        code: 'CASSIO_CORRUPT',
        advice: expect.stringContaining('touch /data/accept-damage'),
      })
    }
    expect(copyOf(disk).get(newestSegment(scene))).toEqual(segment)
    disk.put('/data/accept-damage', Buffer.alloc(0))
    await cluster.restart(0)
    await scene.sleep(2_000)
    expect(await scene.read()).toBe(0)
    expect(disk.paths()).not.toContain('/data/accept-damage')
  }, 1))

test('damage is noticed after a run that was too short for a tick', () =>
  Scene.run(async (scene) => {
    await scene.change()
    await scene.cluster.restart(0)
    scene.cluster.kill(0)
    scene.disk.unlink('/data/promises')
    await scene.cluster.restart(0)
    expect(scene.lost).toBe('replicas')
  }))

test('a commit log that is deleted after a start on a full disk is noticed', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    await scene.change()
    await scene.sleep(2_000)
    disk.faults.quotaBytes = 0
    await cluster.restart(0)
    cluster.kill(0)
    disk.unlink(newestSegment(scene))
    disk.faults.quotaBytes = Number.POSITIVE_INFINITY
    await expect(cluster.restart(0)).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  }, 1))

test('a commit log that is deleted after a start that failed halfway is noticed', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    await scene.change()
    await scene.sleep(2_000)
    cluster.kill(0)
    const segment = newestSegment(scene)
    const flush = jest.spyOn(DiskMark.prototype, 'flush').mockRejectedValue(new Error('halfway'))
    for (let i = 0; i < 2; i += 1) await expect(cluster.restart(0)).rejects.toThrow('halfway')
    flush.mockRestore()
    for (const path of disk.paths()) if (path.endsWith('.log') && path >= segment) disk.unlink(path)
    await expect(cluster.restart(0)).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  }, 1))

test('damage to the records of rare events keeps no node from serving', () =>
  Scene.run(async (scene) => {
    await scene.change()
    scene.cluster.kill(0)
    for (const name of ['left', 'known-cluster', 'recovery']) {
      scene.disk.put(`/data/${name}`, Buffer.from('damaged'))
    }
    await scene.cluster.restart(0, {
      rejoin: true,
      join: scene.cluster.contactPoints.slice(1),
    })
    await scene.expectRepair()
  }))

test('an old copy that has run alone is still noticed', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    const older = copyOf(disk)
    await scene.change()
    await scene.sleep(5_000)
    for (const node of [0, 1, 2]) cluster.kill(node)
    putBack(disk, older)
    for (let start = 0; start < 4; start += 1) {
      await cluster.restart(0)
      await scene.sleep(2_000)
    }
    await cluster.restart(1)
    await scene.sleep(5_000)
    expect(cluster.isRunning(0)).toBe(false)
  }))

test('the watermarks of a former node in the same directory are ignored', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    for (let start = 0; start < 2; start += 1) await cluster.restart(1)
    await scene.sleep(2_000)
    await cluster.node(1).close()
    cluster.kill(0)
    disk.unlink('/data/mark.recent')
    disk.put('/data/mark.recent', cluster.machine(1).disk.peek('/data/mark.recent'))
    await cluster.restart(0)
    expect(JSON.stringify(cluster.machine(0).logLines())).not.toContain('is damaged')
  }))

test.each([1, 2])('the only voter of %d nodes finds a lost map in its Raft state', (nodes) =>
  Scene.run(async (scene) => {
    const { cluster, client } = scene
    await client.keyspaces.create('shop', { timeoutMs: 20_000 })
    await scene.change()
    for (let node = 0; node < nodes; node += 1) {
      await scene.sleep(2_000)
      const { epoch } = cluster.node(node).context.view!.map
      cluster.kill(node)
      cluster.machine(node).disk.unlink('/data/cluster-map')
      await cluster.restart(node)
      expect(cluster.node(node).context.view!.map.epoch).toBe(epoch)
    }
    await scene.sleep(2_000)
    expect(await scene.read()).toBe(0)
  }, nodes),
)

test('only the newest damaged files are kept', () =>
  Scene.run(async ({ cluster, disk }) => {
    const paths = Array.from({ length: 300 }, (_, i) => `/data/raft.damaged-${1_000 + i}`)
    for (const path of paths) disk.put(path, Buffer.from('x'))
    await new SetAside(cluster.machine(0).ports.disk, '/data', 0).trim()
    expect(paths.filter((path) => disk.paths().includes(path))).toEqual(paths.slice(-256))
  }, 1))

test('an acceptance that the repair has not needed is removed, so it covers no later loss', () =>
  Scene.run(async (scene) => {
    scene.cluster.kill(2)
    await lose(scene, 'MANIFEST')
    scene.disk.put('/data/accept-damage', Buffer.alloc(0))
    await scene.cluster.restart(2)
    await expectRest(scene)
    expect(scene.disk.paths()).not.toContain('/data/accept-damage')
  }))

test('an acceptance from before a loss does not cover it: a quorum gives no old answer', () =>
  Scene.run(async (scene) => {
    const { cluster, client, disk } = scene
    await fill(scene)
    disk.put('/data/accept-damage', Buffer.alloc(0))
    cluster.kill(2)
    await client.set('k', 1)
    await scene.sleep(2_000)
    for (const node of [0, 1]) cluster.kill(node)
    for (const path of disk.paths()) if (/MANIFEST|\.hints/.test(path)) disk.unlink(path)
    for (const node of [2, 0]) await cluster.restart(node)
    await scene.sleep(3_000)
    await expect(client.get('k')).rejects.toThrow()
    expect(disk.paths()).not.toContain('/data/accept-damage')
  }))

test('an acceptance from before the loss of an only copy must be given again', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    await fill(scene)
    disk.put('/data/accept-damage', Buffer.alloc(0))
    await expect(lose(scene, 'promises')).rejects.toThrow('only copy')
    await expect(cluster.restart(0)).rejects.toThrow('only copy')
    disk.put('/data/accept-damage', Buffer.alloc(0))
    await cluster.restart(0)
    expect(disk.paths().filter((path) => /accept-damage|reported/.test(path))).toEqual([])
  }, 1))

test('an acceptance from before a block is damaged does not give it up', () =>
  Scene.run(async (scene) => {
    const { cluster, disk } = scene
    await fill(scene)
    await partsOf(cluster, 0).store.flush()
    disk.put('/data/accept-damage', Buffer.alloc(0))
    cluster.kill(0)
    disk.flipBit(disk.paths().find((path) => path.endsWith('.table'))!, 800)
    await cluster.restart(0)
    await expect(scene.client.getMany(KEYS)).rejects.toThrow()
  }, 1))

test('a healthy node removes an acceptance without a restart', () =>
  Scene.run(async (scene) => {
    scene.disk.put('/data/accept-damage', Buffer.alloc(0))
    await scene.sleep(65_000)
    expect(scene.disk.paths()).not.toContain('/data/accept-damage')
  }, 1))

deepTest('a keyspace with one replica replaces a purged one while a damaged node is down', () =>
  Scene.run(async (scene) => {
    const { cluster, client } = scene
    await client.keyspaces.create('old', options)
    await fill(scene)
    cluster.kill(0)
    scene.disk.unlink('/data/promises')
    await scene.sleep(5_000)
    await client.keyspaces.drop('old', options)
    await client.keyspaces.purge('old', options)
    await client.keyspaces.create('cache', { replicationFactor: 1, ...options })
    await cluster.restart(0)
    await expectWhole(scene)
  }),
)

test('an empty directory has nothing to accept: the node starts', () =>
  Scene.run(async ({ cluster, disk }) => {
    cluster.kill(0)
    putBack(disk, new Map([['/data/accept-damage', Buffer.alloc(0)]]))
    await cluster.restart(0)
    expect(disk.paths()).not.toContain('/data/accept-damage')
  }, 1))

test('the identity and the map are deleted: the advice brings the node back with its data', () =>
  Scene.run(async (scene) => {
    const { cluster, client, disk } = scene
    await client.keyspaces.create('shop', { timeoutMs: 20_000 })
    await scene.change()
    await scene.sleep(2_000)
    const { nodeId } = cluster.node(0)
    cluster.kill(0)
    for (const name of ['identity', 'cluster-map']) disk.unlink(`/data/${name}`)
    await expect(cluster.restart(0)).rejects.toMatchObject({
      advice: expect.stringContaining('touch /data/accept-damage'),
    })
    disk.put('/data/accept-damage', Buffer.alloc(0))
    await cluster.restart(0)
    await scene.sleep(2_000)
    expect(cluster.node(0).nodeId).toBe(nodeId)
    expect(await scene.read()).toBe(0)
  }, 1))
