import { CassioClient } from '@cassiopeia/client'
import { insideOf } from '../../../../test/inside'
import { LaneCluster } from './lane-cluster'

const node = { antiEntropy: false }

describe('lanes: moves', () => {
  test('a machine is lost while its lanes exchange replicas: no write fails or is lost', async () => {
    await using lanes = await LaneCluster.start({ cores: [1, 1, 1], node })
    const { cluster, contactPoints } = lanes
    const run = <T>(work: Promise<T>) => cluster.run(work, 60_000)
    const lost = [1, 2].find((each) => !lanes.node(each).leadsVoters)!
    await run(lanes.restart(lost, 2).then(() => lanes.connected()))
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
    await run(client.connect())
    const keys: string[] = []
    const write = () => {
      const added = Array.from({ length: 20 }, (_, at) => `key-${keys.length + at}`)
      keys.push(...added)
      return run(Promise.all(added.map((key) => client.set(key, key))))
    }
    const joint = () => [...lanes.map.rows.values()].filter(({ move }) => move?.stage === 'joining')
    await write()
    await run(cluster.members.begin({ add: [contactPoints[lost]!] }))
    while (joint().length === 0) await cluster.advance(1)
    await write()
    expect(joint()).not.toEqual([])

    lanes.kill(lost)
    await cluster.advance(100)
    await write()
    expect(await run(Promise.all(keys.map((key) => client.get(key))))).toEqual(keys)
    await run(client.disconnect())
  })

  test('a machine starts while it is cut off: its lanes do not vouch for their disk', async () => {
    await using lanes = await LaneCluster.start({ cores: [2, 1, 1], node })
    const { cluster } = lanes
    cluster.partition([lanes.machines[0]!.nodes, [1, 2]])
    await cluster.run(lanes.restart(0), 60_000)
    await cluster.advance(3_000)
    const { diskMark } = insideOf(lanes.node(0, 1)).identity
    expect(diskMark).toHaveProperty('isAdmitted', false)
    cluster.heal()
    await cluster.run(lanes.connected(), 60_000)
    expect(diskMark).toHaveProperty('isAdmitted', true)
  })
})
