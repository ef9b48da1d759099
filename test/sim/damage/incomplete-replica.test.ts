/** An operator has accepted that node 0 has lost all its data, and repair has not refilled it. */

import { keyHash, parseStamp } from '@cassiopeia/protocol'
import { acceptAsReported } from '../../../packages/kv/test/node/acceptance'
import { partitionOfKey } from '../../../packages/kv/test/replication/streaming/contents'
import {
  type Internal,
  partsOf,
} from '../../../packages/kv/test/replication/transactions/internals'
import { deepOnly, deepTest } from '../../tiers'
import { accept, expectRest, expectWhole, fill, KEYS, lose, options } from './operator'
import { Scene } from './scene'

async function emptyFirstNode(scene: Scene, isProven: boolean): Promise<void> {
  if (isProven) {
    await scene.sleep(12_000)
    await scene.client.repair(options)
  }
  acceptAsReported(scene.disk)
  await lose(scene, 'MANIFEST')
  await scene.sleep(3_000)
}

/** Node 1 finds a bad block in an SSTable that has only old versions of the keys. */
async function withBadBlock(scene: Scene, before: () => Promise<void>): Promise<void> {
  const { cluster, client } = scene
  const { disk } = cluster.machine(1)
  const { store } = partsOf(cluster, 1)
  await Promise.all(KEYS.map((key) => client.set(key, 'old', { consistency: 'ALL' })))
  await store.flush()
  const table = disk.paths().find((path) => path.startsWith('/data/tables/'))!
  await before()
  disk.flipBit(table, 800)
  await store.verify()
  expect(await store.damagedPartitions()).not.toEqual([])
  await scene.sleep(15_000)
  await expectRest(scene)
  expect(await store.damagedPartitions()).toEqual([])
}

async function expectAllData(scene: Scene): Promise<void> {
  await expectRest(scene)
  await scene.client.repair(options)
  await expectWhole(scene)
}

test.each([true, ...deepOnly(false)])(
  'the other replica has a bad block (proven: %s): it is salvaged',
  (isProven) =>
    Scene.run(async (scene) => {
      await withBadBlock(scene, async () => {
        await fill(scene)
        await emptyFirstNode(scene, isProven)
      })
      await expectAllData(scene)
    }, 2),
)

deepTest('the other replica is damaged anew: it waits for an operator', () =>
  Scene.run(async (scene) => {
    const { cluster } = scene
    await fill(scene)
    await emptyFirstNode(scene, true)
    await cluster.restart(0)
    await scene.change()
    await scene.sleep(2_000)
    cluster.kill(1)
    cluster.machine(1).disk.unlink('/data/promises')
    await cluster.restart(1)
    await accept(scene, 1)
    await expectAllData(scene)
  }, 2),
)

deepTest('the replication factor falls to 1: the leaving replica hands over its proven cells', () =>
  Scene.run(async (scene) => {
    await fill(scene)
    await emptyFirstNode(scene, true)
    await scene.client.members({ action: 'change', change: { replicationFactor: 1 } }, options)
    await expectWhole(scene)
  }, 2),
)

deepTest('one of two datacenters has a bad block: its proven cells are salvaged too', () =>
  Scene.run(
    async (scene) => {
      await withBadBlock(scene, async () => {
        await fill(scene)
        await emptyFirstNode(scene, true)
      })
      await expectAllData(scene)
    },
    { east: 1, west: 1 },
  ),
)

deepTest('a third replica has missed the writes: the one with the bad block is salvaged', () =>
  Scene.run(async (scene) => {
    const { cluster, client } = scene
    await withBadBlock(scene, async () => {
      // Node 2 confirms the writes without storing them, so no hint brings them later.
      const write = jest.spyOn(partsOf(cluster, 2).store, 'write')
      write.mockImplementation((...[, , , , sink, token]: Internal) =>
        queueMicrotask(() => sink.onWritten(token, undefined)),
      )
      await Promise.all(KEYS.map((key) => client.set(key, key, { consistency: 'ALL' })))
      write.mockRestore()
      await emptyFirstNode(scene, false)
    })
    await expectAllData(scene)
  }),
)

deepTest('keys are unreadable and have open promises: their older copies are salvaged', () =>
  Scene.run(async (scene) => {
    const { cluster } = scene
    const { disk } = cluster.machine(1)
    const { store } = partsOf(cluster, 1)
    for (let copy = 0; copy < 2; copy += 1) {
      await fill(scene)
      await store.flush()
    }
    await emptyFirstNode(scene, false)
    const tables = disk.paths().filter((path) => path.endsWith('.table'))
    disk.flipBit(tables.sort()[1]!, 800)
    await store.verify()
    const { local, time, stamper } = partsOf(cluster, 0)
    const promise = { ballot: parseStamp(Math.floor(stamper.hybridMs)), madeMs: time.refresh() }
    for (const name of KEYS) {
      const key = Buffer.from(name)
      const hash = keyHash(key, 0, key.length)
      local.promises.add({ ...promise, partition: partitionOfKey(name), hash, key })
    }
    await scene.sleep(15_000)
    await expectAllData(scene)
  }, 2),
)
