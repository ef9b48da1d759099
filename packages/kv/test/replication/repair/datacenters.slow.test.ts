import { CELL_STAMP_AT, cellValue } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { LinkBatches } from '../../../src/replication/repair/cell-relay'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey } from '../streaming/contents'

const datacenters = { east: 3, west: 3 }
const node = { partitionBits: 10, hintBytesMax: 0, antiEntropy: false, repairLagMs: 1_000 }
const LOCAL = { consistency: 'LOCAL_QUORUM' } as const

async function valueOn(cluster: SimulatedCluster, index: number, key: string) {
  return (await cluster.run(contentsOf(cluster, index))).get(key)
}

describe('repair between datacenters', () => {
  it('after a cut: tombstones have stayed, and each cell crosses once, within the rate', async () => {
    const [count, bytes, rate] = [30, 20_000, 50_000]
    const options = { ...node, remoteBytesPerSecondMax: rate }
    await withCluster(
      { datacenters, latencyMs: 130, seed: 1, node: { ...options, home: 'east' } },
      async (cluster) => {
        const east = await connectClient(cluster, { name: 'east', datacenter: 'east' })
        const west = await connectClient(cluster, { name: 'west', datacenter: 'west' })
        const keys = Array.from({ length: count }, (_, i) => `key ${i}`)
        const partitions = [...new Set([...keys, 'deleted'].map(partitionOfKey))]
        const provenMs = () => insideOf(cluster.node(0)).repair.provenMs(partitionOfKey('deleted'))
        await cluster.run(east.set('deleted', 1, { consistency: 'ALL' }))
        cluster.cutDatacenter('west')
        await cluster.advance(15_000)
        const value = Buffer.alloc(bytes, 'a')
        await cluster.run(east.del('deleted'))
        await cluster.run(
          Promise.all(keys.map((key, i) => (i % 3 === 0 ? west : east).set(key, value, LOCAL))),
        )
        await cluster.advance(2_000)
        expect((await cluster.run(east.repair({ partitions }))).verified).toBe(0)
        expect(provenMs()).toBe(0)

        cluster.heal()
        await cluster.advance(10_000)
        let reported = 0
        insideOf(cluster.node(4)).repair.onRemoteCopy = (cells) => {
          reported += cells.length
        }
        const [sent, fromMs] = [cluster.bytesBetween(), cluster.simulation.nowMs]
        expect((await cluster.run(east.repair({ partitions }))).verified).toBe(partitions.length)
        expect(cluster.bytesBetween() - sent).toBeLessThan(1.3 * count * bytes)
        const booked = cluster.contactPoints.map(
          (_, i) => insideOf(cluster.node(i)).remoteRate.bytes,
        )
        expect(booked.reduce((a, b) => a + b)).toBeGreaterThan(count * bytes)
        const seconds = (cluster.simulation.nowMs - fromMs) / 1_000
        expect(Math.max(...booked)).toBeLessThan(rate * seconds + bytes)
        expect(reported).toBe((count * 2) / 3 + 1)
        expect(await valueOn(cluster, 5, 'deleted')).toBeFalsy()
        expect(provenMs()).toBeGreaterThan(0)
      },
    )
  })

  it('a cell that one replica of the home has accepted: it leaves the home only when decided', async () => {
    await withCluster(
      { datacenters, latencyMs: 40, seed: 2, node: { ...node, home: 'east' } },
      async (cluster) => {
        const client = await connectClient(cluster, { datacenter: 'east' })
        const partition = partitionOfKey('lock')
        await cluster.run(client.set('lock', 'old', { ifAbsent: true }))
        await cluster.advance(1_000)
        const { repair } = insideOf(cluster.node(0))
        const call = { epoch: 1_000, partition, keys: [Buffer.from('lock')] }
        const [cell] = (await cluster.run(repair.ownSide.peer.fetch(call))).cells as [Buffer]
        cell.write('new', cell.indexOf(cellValue(cell, 0).subarray(-3)))
        cell.writeUIntBE(cell.readUIntBE(CELL_STAMP_AT, 6) + 500, CELL_STAMP_AT, 6)
        await cluster.run(repair.applyAll(partition, cell))
        const hasNew = async (index: number) =>
          (await valueOn(cluster, index, 'lock'))!.includes('new')

        for (const index of [1, 2]) cluster.kill(index)
        await cluster.advance(5_000)
        await cluster.run(client.repair({ partitions: [partition] }))
        expect([await hasNew(0), await hasNew(3), await hasNew(4)]).toEqual([true, false, false])

        await cluster.run(cluster.restart(1))
        await cluster.advance(5_000)
        await cluster.run(client.repair({ partitions: [partition] }))
        expect([await hasNew(1), await hasNew(3), await hasNew(4)]).toEqual([true, true, true])
      },
    )
  })

  it('messages grow on a fast link, shrink on a slow one, and stay small under a low rate', () => {
    const sizeAfter = (rate: number, bytesPerMs: number) => {
      const batches = new LinkBatches(rate)
      for (let i = 0; i < 30; i += 1) batches.note(batches.bytes, 260 + batches.bytes / bytesPerMs)
      return batches.bytes
    }
    expect(sizeAfter(2 ** 25, 100_000)).toBe(2 ** 20)
    expect(sizeAfter(2 ** 25, 10)).toBeLessThan(8_000)
    expect(sizeAfter(2 ** 17, 100_000)).toBe(2 ** 14)
  })
})
