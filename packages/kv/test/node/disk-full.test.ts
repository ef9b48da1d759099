import { CassioClient } from '@cassiopeia/client'
import type { NodeOptions, SimulatedCluster } from '@cassiopeia/server'
import { startCluster } from '@cassiopeia/server'
import { RespClient } from '../../../redis/test/resp-client'
import { failure } from './support'

const MIB = 1024 * 1024

async function started(node: Partial<NodeOptions>) {
  const cluster = await startCluster({ simulated: true, seed: 'disk-full', node })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  return { cluster, client }
}

function leaveFree(cluster: SimulatedCluster, bytes: number): void {
  for (const node of [0, 1, 2]) {
    const { disk } = cluster.machine(node)
    disk.faults.quotaBytes = disk.usedBytes + bytes
  }
}

function generations(cluster: SimulatedCluster): number[] {
  return [0, 1, 2].map((node) => cluster.node(node).welcome({ role: 'client' } as never).generation)
}

async function restartAll(cluster: SimulatedCluster): Promise<void> {
  for (const node of [0, 1, 2]) cluster.kill(node)
  await cluster.run(Promise.all([0, 1, 2].map((node) => cluster.restart(node))))
  await cluster.advance(3_000)
}

describe('node', () => {
  test('node: all disks are down to the reserve: values are refused, removals are not', async () => {
    const { cluster, client } = await started({ diskReserveBytes: 8 * MIB })
    const keys = ['a', 'b', 'c', 'd']
    const level = { consistency: 'ALL' } as const
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 'value', level))))
    leaveFree(cluster, 7 * MIB)
    await restartAll(cluster)
    const refused = { code: 'CASSIO_DISK_FULL', applied: 'none' }
    await expect(cluster.run(client.set('a', 'new', { consistency: 'ONE' }))).rejects.toMatchObject(
      refused,
    )
    // The delete waits for the first set, and must not share the fate of the second.
    const calls = [client.set('a', 1), client.del('a'), client.set('a', 2)]
    expect((await cluster.run(Promise.allSettled(calls)))[1]!.status).toBe('fulfilled')
    await cluster.run(client.del('b', { consistency: 'ALL' }))
    expect(await cluster.run(client.getMany(keys, level))).toEqual([
      undefined,
      undefined,
      'value',
      'value',
    ])
    leaveFree(cluster, 16 * MIB)
    await cluster.advance(2_000)
    await cluster.run(client.set('a', 'new', level))
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  test('node: only one replica can store a write: QUORUM reads the value before it', async () => {
    const { cluster, client } = await started({ diskReserveBytes: 8 * MIB })
    const codeOf = async (call: Promise<unknown>) => (await cluster.run(failure(call))).code
    await cluster.run(client.set('changed', 'old', { consistency: 'ALL' }))
    const fill = async (node: number) => {
      const { disk } = cluster.machine(node)
      disk.faults.quotaBytes = disk.usedBytes + 7 * MIB
      await cluster.run(cluster.restart(node))
      await cluster.advance(3_000)
    }
    await fill(2)
    await cluster.run(client.set('acked', 'acked'))
    await fill(1)
    for (const key of ['changed', 'new', 'acked']) await codeOf(client.set(key, 'failed'))
    const readers = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
    const readAll = () =>
      cluster.run(Promise.all(readers.map((each) => each.ask('MGET', 'changed', 'new', 'acked'))))
    // The replicas take turns, so several reads try every pair.
    for (let turn = 0; turn < 4; turn += 1) {
      expect(await readAll()).toEqual(new Array(3).fill(['old', null, 'acked']))
    }
    // A write at ONE may be on the first node alone, and a read at ALL must not miss it.
    expect(await cluster.run(failure(client.get('new', { consistency: 'ALL' })))).toMatchObject({
      code: 'CASSIO_UNAVAILABLE',
      message: expect.stringContaining("the replica's disk is full"),
    })
    // Without the second node, the third must not answer alone: it lacks the acknowledged write.
    cluster.kill(1)
    expect(await codeOf(client.get('acked'))).toBe('CASSIO_UNAVAILABLE')
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  test('node: the disk is completely full: it can restart repeatedly, and serves reads', async () => {
    const { cluster, client } = await started({})
    await cluster.run(client.set('key', 'value'))
    // More than what the log gives back when zeros are cut off.
    await cluster.run(client.set('large', Buffer.alloc(100_000)))
    leaveFree(cluster, 0)
    let before = generations(cluster)
    for (let start = 0; start < 3; start += 1) {
      await restartAll(cluster)
      leaveFree(cluster, 0)
      expect(await cluster.run(client.get('key', { consistency: 'ALL' }))).toBe('value')
      const now = generations(cluster)
      now.forEach((generation, node) => {
        expect(generation).toBeGreaterThan(before[node]!)
      })
      before = now
    }
    const refused = await cluster.run(failure(client.increment('count')))
    expect(refused.code).toBe('CASSIO_DISK_FULL')
    for (const node of [0, 1, 2]) cluster.machine(node).disk.faults.clear()
    await cluster.advance(3_000)
    await cluster.run(client.set('key', 'newer', { consistency: 'ALL' }))
    expect(await cluster.run(client.increment('count'))).toBe(1)
    await restartAll(cluster)
    expect(generations(cluster).every((each, node) => each > before[node]!)).toBe(true)
    expect(await cluster.run(client.get('key'))).toBe('newer')
    await cluster.run(client.disconnect())
    await cluster.close()
  })
})
