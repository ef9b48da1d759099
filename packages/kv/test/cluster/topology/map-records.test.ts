import { Simulation } from '@cassiopeia/env'
import { encodeMapChange, type MapUpdate, pack } from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import { decodeMapUpdate } from '../../../src/cluster/topology/map-updates'
import { openIdentity } from '../../../src/cluster/topology/node-identity'
import { withCluster } from '../../node/support'
import { makeMap } from '../members/support'

it('map updates: a change for a later epoch names unknown seats: it is skipped', () => {
  const change = encodeMapChange({ epoch: 9, rows: [[3, { holders: [7], factor: 1 }]] })
  expect(decodeMapUpdate(pack({ change } satisfies MapUpdate), makeMap('a', 1))).toBeUndefined()
})

it('identity: a node was killed while it joined: it resumes, whatever has changed since', async () => {
  const simulation = new Simulation({ seed: 1 })
  const { ports } = simulation.process('node', { host: 'node.invalid' })
  const founding = { address: 'a:1', members: [], replicationFactor: 1, partitionBits: 10 }
  await simulation.run(async () => {
    await ports.disk.makeDirectory('/data')
    const first = await openIdentity('/data', founding, ports)
    await first.commit()
    const changed = { ...founding, address: 'b:1', replicationFactor: 3 }
    expect((await openIdentity('/data', changed, ports)).nodeId).toBe(first.nodeId)
  })
})

it('authority: killed repeatedly before the decided map was saved: no decision is lost', async () => {
  const node = { partitionBits: 10 }
  await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
    await cluster.advance(1_000)
    const voter = [0, 1].find((each) => cluster.node(each).leadsVoters)!
    const path = '/data/cluster-map'
    const founded = (await cluster.run(readRecord(cluster.machine(voter).ports.disk, path)))!
    const newcomer = await cluster.run(cluster.startNewcomer())
    expect(cluster.node(newcomer).epoch).toBe(2)
    cluster.partition([[voter], [1 - voter, newcomer]])
    const restart = async (): Promise<void> => {
      cluster.kill(voter)
      const { disk } = cluster.machine(voter).restart()
      await cluster.run(writeRecord(disk, path, founded))
      cluster.restart(voter).catch(() => {})
    }
    for (let ms = 1; ms <= 40; ms += 1) {
      await restart()
      await cluster.advance(ms)
    }
    await restart()
    await cluster.advance(5_000)
    expect(cluster.node(voter).epoch).toBe(2)
  })
})
