import { insideOf } from '../../../../test/inside'
import { reportBackup } from '../../src/state/backup-state'
import { filled, REPOSITORY, startCutCluster, textsOf } from './cut-cluster'

const DAY_MS = 24 * 3_600_000
const QUIET = { antiEntropy: false }
const ALONE = { ...QUIET, replicationFactor: 1 }

/** A cluster with 50 proven keys, and a full backup of them. */
async function backedUp(...options: Parameters<typeof startCutCluster>) {
  const world = await startCutCluster(...options)
  const { cluster, prove } = world
  await world.fill(50)
  await prove()
  const stores = () =>
    cluster.contactPoints
      .map((_, node) => node)
      .filter((node) => cluster.isRunning(node))
      .map((node) => insideOf(cluster.node(node)).store)
  /** Purges what may be purged. @returns how many tombstones are left on all nodes. */
  const purge = async (): Promise<number> => {
    await prove()
    await cluster.run(Promise.all(stores().map((store) => store.compact())))
    return stores().reduce((sum, store) => sum + store.stats().tombstones, 0)
  }
  return { ...world, purge, full: await world.save() }
}

describe('increments', () => {
  test('deletes and expiry: tombstones stay for the slower of two repositories', async () => {
    const { cluster, client, cut, save, purge, full } = await backedUp(1, ALONE)
    expect(full).toMatchObject({ isIncrement: false, fullBecause: undefined, texts: filled(50) })
    const slow = await save(undefined, 'slow')
    await cluster.run(client.set('k/0', 'new'))
    await cluster.run(client.del('k/3'))
    await cluster.run(client.set('k/2', 'brief', { ttlMs: 1 }))
    await cluster.advance(5_000)
    // A node that starts must not purge before it has read its map.
    await purge()
    await cluster.run(cluster.restart(0))
    const changes = { 'k/0': 'new', 'k/3': null, 'k/2': null }
    expect(await purge()).toBe(2)
    const first = await save(full.next)
    expect(first).toMatchObject({ isIncrement: true })
    expect(first.texts).toEqual(changes)
    const again = await cut({ since: full.next, keepsTombstonesFor: REPOSITORY })
    const whole = await cluster.run(textsOf(again.whole.cells()))
    expect([again.isIncrement, whole]).toEqual([true, { ...filled(50), ...changes }])
    await cluster.run(again.close())
    expect((await save(first.next)).texts).toEqual({})
    expect(await purge()).toBe(2)
    const late = await save(slow.next, 'slow')
    expect(late.texts).toEqual(changes)
    await save(late.next, 'slow')
    expect(await purge()).toBe(0)
    // A second runner with the same address has an older point.
    expect(await save(full.next)).toMatchObject({
      isIncrement: false,
      fullBecause: expect.stringContaining('only since a later backup'),
    })
    expect((await save(Buffer.from('damaged'))).fullBecause).toContain('not of this cluster')
    await cluster.close()
  })

  test('a new cluster: backups are full until all partitions are proven', async () => {
    const { cluster, save } = await startCutCluster(1, ALONE)
    expect((await save((await save()).next)).fullBecause).toContain('not all been compared')
    await cluster.close()
  })

  test('a runner that cuts for a day and saves nothing: the hold lapses', async () => {
    const { cluster, client, save, purge, full } = await backedUp(1, ALONE)
    await cluster.run(client.del('k/3'))
    cluster.skewClock(0, DAY_MS - 60_000)
    await cluster.advance(2_000)
    expect((await save(full.next)).isIncrement).toBe(true)
    cluster.skewClock(0, 60_000)
    await cluster.advance(2_000)
    expect(await purge()).toBe(0)
    expect((await save(full.next)).fullBecause).toContain('for a day')
    await cluster.close()
  })

  test('a full disk: the hold ends, and a full backup is still possible', async () => {
    const { cluster, save, full } = await backedUp(1, ALONE)
    cluster.machine(0).disk.faults.quotaBytes = 32 * 1024 * 1024
    await cluster.advance(15_000)
    const { fullBecause, texts } = await save(full.next)
    expect(fullBecause).toContain('a disk was nearly full')
    expect(texts).toEqual(filled(50))
    await cluster.close()
  })

  test('every partition moves to a new node: the chain goes on, with its deletes', async () => {
    const { cluster, client, save, purge, full } = await backedUp(1, ALONE)
    await cluster.run(client.del('k/3'))
    await purge()
    await cluster.run(cluster.add({ shortcutsOff: ['moves.copy'] }))
    // By this answer the client learns of the new node.
    await cluster.run(client.get('k/0'))
    await cluster.advance(2_000)
    await cluster.run(cluster.drain(0))
    await cluster.advance(2_000)
    const { isIncrement, texts } = await save(full.next)
    expect({ isIncrement, texts }).toEqual({ isIncrement: true, texts: { 'k/3': null } })
    await cluster.close()
  })

  test('the disks are put back from copies: the chain ends', async () => {
    const { cluster, client, save, fill, prove } = await startCutCluster(1, ALONE)
    const { disk } = cluster.machine(0)
    /** @returns a function that puts the copy back. */
    const copy = async () => {
      cluster.kill(0)
      const files = disk.paths().map((path) => [path, disk.peek(path)] as const)
      await cluster.run(cluster.restart(0))
      return async () => {
        cluster.kill(0)
        disk.wipe()
        for (const [path, bytes] of files) disk.put(path, bytes)
        await cluster.run(cluster.restart(0))
      }
    }
    const backUp = async (since?: Buffer) => {
      const saved = await save(since)
      await cluster.run(reportBackup(client, { to: REPOSITORY, takenAtMs: saved.takenAtMs }))
      return saved
    }
    await fill(2)
    await prove()
    const beforeAll = await copy()
    const full = await backUp()
    const beforeDelete = await copy()
    await cluster.run(client.del('k/0'))
    const { next, texts } = await backUp(full.next)
    expect(texts).toEqual({ 'k/0': null })
    for (const putBack of [beforeDelete, beforeAll]) {
      await putBack()
      const fullBecause = expect.stringContaining('no record of the previous backup')
      expect(await save(next)).toMatchObject({ fullBecause, texts: filled(2) })
    }
    await cluster.close()
  })

  test('--recover and an accepted loss: no cut between them, and then a full one', async () => {
    const { cluster, cut, save, full } = await backedUp(3, QUIET)
    cluster.kill(1)
    cluster.kill(2)
    await cluster.run(cluster.restart(0, { recover: true }))
    await cluster.advance(15_000)
    await expect(cut()).rejects.toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
    await cluster.run(cluster.members.change({ replicationFactor: 1, acceptLoss: true }))
    const { fullBecause, texts } = await save(full.next)
    expect(fullBecause).toContain('has lost data')
    expect(texts).toEqual(filled(50))
    await cluster.close()
  })
})
