import { CassioClient } from '@cassiopeia/client'
import type { NodeOptions, SimulatedCluster } from '../../src'
import { startCluster } from '../../src'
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
    await cluster.run(client.del('a'))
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
