import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { nodePorts } from '@cassiopeia/env'
import { decodeClusterMap } from '@cassiopeia/protocol'
import { readRecord } from '@cassiopeia/storage'
import { Authority } from '../../packages/kv/src/cluster/topology/authority'
import { DiskMark } from '../../packages/kv/src/cluster/topology/disk-mark'
import { readIdentity } from '../../packages/kv/src/cluster/topology/node-identity'

const directory = join(__dirname, 'members')

describe('formats: what a voter keeps of the members', () => {
  it('formats: cluster map, votes, identity and mark of format 2: read whole', async () => {
    const { disk, random } = nodePorts()
    const expected = JSON.parse(await readFile(join(directory, 'expected.json'), 'utf8'))
    const identity = await readIdentity(disk, directory)
    expect(identity?.nodeId).toBe(expected.nodeId)
    const map = decodeClusterMap((await readRecord(disk, join(directory, 'cluster-map')))!)
    expect(map).toMatchObject({ epoch: expected.epoch, replicationFactor: 3, partitionBits: 10 })
    expect(map.members).toHaveLength(3)
    expect(map.removed).toHaveLength(1)
    const refuse = (error: unknown) => {
      throw error
    }
    const owner = { onDecided() {}, onRaftMessage() {}, onOutdated() {}, onFatal: refuse }
    const ports = { disk, random }
    const authority = new Authority(expected.nodeId, join(directory, 'raft'), owner, ports)
    await authority.open()
    expect(authority.voters).toHaveLength(3)
    expect(authority.voters).toContain(expected.nodeId)
    expect(authority.map!.clusterId).toBe(map.clusterId)
    expect(authority.map!.epoch).toBeLessThanOrEqual(map.epoch)
    expect((await DiskMark.open(join(directory, 'mark'), disk)).born).toBe(1)
  })
})
