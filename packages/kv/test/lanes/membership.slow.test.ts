import { CassioClient } from '@cassiopeia/client'
import { machineOf } from '@cassiopeia/protocol'
import { deepOnly, deepTest } from '../../../../test/tiers'
import { votersOf } from '../../src/cluster/topology/voters'
import { FILES, writeFiles } from '../base/transport/tls-support'
import { SECRET } from '../cluster/access/support'
import { LaneCluster } from './lane-cluster'

const KEYS = Array.from({ length: 12 }, (_, index) => `key-${index}`)
const node = { antiEntropy: false }

const run = <T>(lanes: LaneCluster, work: Promise<T>) => lanes.cluster.run(work, 60_000)
const addresses = ({ map }: LaneCluster) =>
  map.members
    .map(({ address, phase }) => address.replace('.invalid', '') + (phase ? ` ${phase}` : ''))
    .sort()
const voters = ({ map }: LaneCluster) =>
  votersOf(map)
    .map((id) => map.members.find((each) => each.id === id)!.address)
    .sort()
const logOf = ({ cluster }: LaneCluster) =>
  cluster.simulation.processes.flatMap((each) => each.logLines())
const alarms = (lanes: LaneCluster) =>
  logOf(lanes).filter(
    ({ level, event, fields }) =>
      (level === 'error' && fields?.code !== 'CASSIO_REFUSED') || event === 'no cluster is founded',
  )

async function call(lanes: LaneCluster, verb: 'set' | 'get'): Promise<void> {
  const { contactPoints, cluster } = lanes
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await run(lanes, client.connect())
  for (const key of KEYS) {
    if (verb === 'set') await run(lanes, client.set(key, key))
    else expect(await run(lanes, client.get(key))).toBe(key)
  }
  await run(lanes, client.disconnect())
}

async function restartAll(lanes: LaneCluster, cores?: number): Promise<void> {
  await run(lanes, Promise.all(lanes.machines.map((_, machine) => lanes.restart(machine, cores))))
  await run(lanes, lanes.connected())
}

describe('lanes: founding', () => {
  test('the leader dies before the last lanes join: the next one adds them', async () => {
    await using lanes = await LaneCluster.found({ cores: [2, 2, 1], node })
    await run(lanes, lanes.startOtherLanes(0))
    await run(lanes, lanes.startLane([0, 1, 2].find((each) => lanes.node(each).leadsVoters)!, 0))
    await run(lanes, lanes.startOtherLanes(1))
    await run(lanes, lanes.settled())
    expect(addresses(lanes)).toEqual(['1:9001', '1:9002', '2:9001', '2:9002', '3:9000'])
    expect(voters(lanes)).toEqual(['1.invalid:9001', '2.invalid:9001', '3.invalid:9000'])
    expect(alarms(lanes)).toEqual([])
  })

  test('fewer machines than replicas: refused before anything is stored', async () => {
    await using lanes = new LaneCluster({ cores: [4] })
    const start = (replicationFactor: number) =>
      run(lanes, lanes.startLane(0, 0, { members: undefined, found: true, replicationFactor }))
    await expect(start(3)).rejects.toThrow('3 replicas need as many machines, not 1')
    await start(1)
  })
})

describe('lanes: restarts', () => {
  test.each([[[1]], ...deepOnly<[number[]]>([[1, 1, 1]])])(
    'all of %j switch up and down at once',
    async (cores) => {
      await using lanes = await LaneCluster.start({ cores, node })
      const { members } = lanes.map
      await call(lanes, 'set')
      // The machines must find each other without seeds.
      for (const machine of lanes.machines) machine.options = { join: ['gone.invalid:9000'] }
      for (const count of [2, 1]) {
        await restartAll(lanes, count)
        await run(lanes, lanes.add(...cores.keys()))
        expect(lanes.map.members).toHaveLength(count * cores.length)
        await call(lanes, 'get')
      }
      await restartAll(lanes, 1)
      expect(lanes.map.members).toEqual(members)
      expect(alarms(lanes)).toEqual([])
    },
  )

  test('all machines get other addresses at once: they find each other by their seeds', async () => {
    await using lanes = await LaneCluster.start({ cores: [1, 1], node })
    await restartAll(lanes, 2)
    for (const machine of lanes.machines) machine.address = machine.address.replace('9000', '9100')
    for (const machine of lanes.machines) machine.options = { members: lanes.contactPoints }
    await restartAll(lanes)
    expect(addresses(lanes)).toEqual(['1:9101', '1:9102 joined', '2:9101', '2:9102 joined'])
    expect(alarms(lanes)).toEqual([])
    await expect(run(lanes, lanes.startLane(0, 1, { lane: undefined }))).rejects.toThrow(
      'belongs to lane 1',
    )
  })

  test("peers check certificates: a lane may show the one with its machine's id", async () => {
    await using lanes = await LaneCluster.start({ cores: [1, 1], node: { secret: SECRET } })
    for (const [at, machine] of lanes.machines.entries()) {
      const names = [`cassio://${lanes.map.clusterId}/${machine.id}`]
      for (const lane of [0, 1]) await writeFiles(lanes.cluster, lanes.indexOf(at, lane), { names })
      machine.options = { ...machine.options, ...FILES, tlsPeers: 'certificate' }
    }
    await restartAll(lanes, 2)
    expect(lanes.map.members).toHaveLength(4)
  })
})

describe('lanes: faults', () => {
  test('a machine with most members has a wrong clock: the others outvote it', async () => {
    await using lanes = await LaneCluster.start({ cores: [1, 1, 1], node })
    await run(lanes, lanes.restart(0, 4))
    lanes.cluster.skewClock(0, 3_600_000)
    await lanes.cluster.advance(3_000)
    expect(lanes.node(1).unreadiness()).toBeUndefined()
    expect(lanes.node(0, 3).unreadiness()).toMatch(/clock/)
  })

  deepTest('each lane in turn loses its map, then its directory: the machine stays', async () => {
    await using lanes = await LaneCluster.start({ cores: [2, 1, 1], node })
    await call(lanes, 'set')
    const machine = lanes.node(0).nodeId
    for (const lane of [0, 1]) {
      const old = lanes.node(0, lane).nodeId
      const { disk } = lanes.cluster.machine(lanes.indexOf(0, lane))
      for (const harm of [() => disk.flipBit('/data/cluster-map', 800), () => disk.wipe()]) {
        expect(lanes.node(0, lane).nodeId).toBe(old)
        lanes.cluster.kill(lanes.indexOf(0, lane))
        harm()
        await run(lanes, lanes.startLane(0, lane))
      }
      await lanes.cluster.advance(3_000)
      expect(lanes.node(0, lane).unreadiness()).toMatch('has lost its data')
      await run(
        lanes,
        lanes.cluster.members.change({ replace: [{ old, by: lanes.node(0, lane).nodeId }] }),
      )
    }
    await restartAll(lanes)
    expect(lanes.map.members.filter((each) => machineOf(each) === machine)).toHaveLength(2)
    expect(voters(lanes)).toEqual(['1.invalid:9001', '2.invalid:9000', '3.invalid:9000'])
    await call(lanes, 'get')
    lanes.kill(0)
    await run(lanes, lanes.startLane(0, 0, { lane: undefined }))
    await lanes.cluster.advance(2_000)
    expect(lanes.node(0).unreadiness()).toMatch('other lanes hold data')
  })

  deepTest('most machines are lost: recover removes all their lanes', async () => {
    await using lanes = await LaneCluster.start({ cores: [2, 2, 2], node })
    await call(lanes, 'set')
    for (const machine of [1, 2]) lanes.kill(machine)
    await run(lanes, lanes.startLane(0, 0, { recover: true }))
    await lanes.cluster.advance(15_000)
    expect(addresses(lanes)).toEqual(['1:9001', '1:9002'])
    await run(lanes, lanes.cluster.members.change({ replicationFactor: 1, acceptLoss: true }))
    await call(lanes, 'get')
  })

  deepTest('the only voter loses its directory: another lane recovers', async () => {
    await using lanes = await LaneCluster.start({ cores: [2], node })
    lanes.kill(0)
    lanes.cluster.machine(0).disk.wipe()
    await run(lanes, Promise.all([lanes.startLane(0, 0), lanes.startLane(0, 1, { recover: true })]))
    await run(lanes, lanes.cluster.members.change({ add: lanes.contactPoints, acceptLoss: true }))
    await lanes.cluster.advance(5_000)
    expect(addresses(lanes)).toEqual(['1:9001', '1:9002'])
    expect(voters(lanes)).toEqual(['1.invalid:9001'])
    await call(lanes, 'set')
  })

  deepTest('the datacenter of the voters is lost: a lane 0 takes over', async () => {
    const optionsOf = (machine: number) => ({
      datacenter: ['east', 'west'][machine],
      replicas: 'east=1,west=1',
      home: 'east',
    })
    await using lanes = await LaneCluster.start({ cores: [2, 2], node, optionsOf })
    await call(lanes, 'set')
    await lanes.cluster.advance(1_000)
    lanes.kill(0)
    await lanes.cluster.advance(15_000)
    await run(
      lanes,
      lanes.cluster.members.change({ lost: ['east'], home: ['west'], acceptLoss: true }),
    )
    expect(voters(lanes)).toEqual(['2.invalid:9001'])
    await call(lanes, 'get')
  })
})
