/** A revoked role beside self-repair, lanes, moves and full disks. */
import { SECRET } from '../../../packages/backup/test/restore/world'
import { Authority } from '../../../packages/kv/src/cluster/topology/authority'
import { DiskMark } from '../../../packages/kv/src/cluster/topology/disk-mark'
import type { LaneClusterOptions } from '../../../packages/kv/test/lanes/lane-cluster'
import { deepTest } from '../../tiers'
import { putBack } from '../damage/damages'
import { Stage } from './stage'

const MEMBERSHIP = { kind: 'role', prefix: 'readers' } as const
const PATIENT = { timeoutMs: 30_000 }

async function withRole(cores: number[], node: LaneClusterOptions['node'] = {}): Promise<Stage> {
  const stage = await Stage.start({
    cores,
    node: { secret: SECRET, replicationFactor: Math.min(3, cores.length), ...node },
  })
  const { access } = stage.client
  await stage.run(async () => {
    await access.addUser('readers', { isEnabled: false, grants: [{ kind: 'read', prefix: '' }] })
    await access.addUser('ann', { password: 'a password', grants: [MEMBERSHIP] })
    await stage.sleep(12_000)
  })
  return stage
}

const revoke = ({ client }: Stage) => client.access.revoke('ann', MEMBERSHIP, PATIENT)

/** Whether this lane lets the user read. */
async function mayRead({ lanes }: Stage, machine: number, lane = 0): Promise<boolean> {
  const origin = { protocol: 'native', remote: '127.0.0.1:1' } as const
  const login = await lanes
    .node(machine, lane)
    .access.logIn({ user: 'ann', password: 'a password' }, origin)
  return login.permissions.read.isAll
}

async function expectRevoked(stage: Stage): Promise<void> {
  await stage.client.access.addUser('later', PATIENT)
  await stage.expectWhole()
  for (const [machine, { nodes }] of stage.lanes.machines.entries()) {
    for (const lane of nodes.keys()) expect(await mayRead(stage, machine, lane)).toBe(false)
  }
}

test('roles: a node has lost its map, and asks a deposed leader: it waits for a newer one', async () => {
  await using stage = await withRole([1, 1, 1])
  const { lanes } = stage
  const { cluster } = lanes
  await stage.run(async () => {
    const leader = [0, 1, 2].find((each) => lanes.node(each).leadsVoters)!
    const [damaged, third] = [0, 1, 2].filter((each) => each !== leader) as [number, number]
    cluster.pause(leader)
    cluster.partition([[leader], [damaged, third]])
    await stage.sleep(10_000)
    await revoke(stage)
    await stage.sleep(2_000)
    for (const each of [damaged, third]) cluster.kill(each)
    for (const each of [damaged, third])
      cluster.simulation.resetConnections(`node-${leader}`, `node-${each}`)
    cluster.heal()
    cluster.resume(leader)
    const started = stage.lose(damaged, 0, 'cluster-map').then(() => mayRead(stage, damaged))
    await stage.sleep(5_000)
    await lanes.startLane(third, 0)
    expect(await started).toBe(false)
    await expectRevoked(stage)
  })
})

test('roles: the only voter gets a copy from before a revocation, without writes since', async () => {
  await using stage = await withRole([1, 1])
  await stage.run(async () => {
    const voter = stage.lanes.node(0).leadsVoters ? 0 : 1
    const copy = stage.copy(voter)
    await revoke(stage)
    await stage.sleep(25_000)
    await expect(stage.rollBack(voter, copy)).rejects.toThrow('old copy')
    stage.accept(voter)
    await stage.lanes.startLane(voter, 0)
    await expectRevoked(stage)
  })
})

test('roles: the only voter accepts an old copy while the other node is down', async () => {
  await using stage = await withRole([1, 1])
  await stage.run(async () => {
    const voter = stage.lanes.node(0).leadsVoters ? 0 : 1
    const copy = stage.copy(voter)
    await revoke(stage)
    await stage.client.set('key', 1)
    await stage.sleep(25_000)
    await expect(stage.rollBack(voter, copy)).rejects.toThrow('old copy')
    stage.lanes.kill(1 - voter)
    stage.accept(voter)
    await stage.lanes.startLane(voter, 0)
    await stage.sleep(5_000)
    await stage.client.access.addUser('meanwhile').catch(() => {})
    await stage.lanes.startLane(1 - voter, 0)
    await expectRevoked(stage)
  })
})

deepTest("roles: the only voter's machine gets an old copy: all its lanes start", async () => {
  await using stage = await withRole([2, 2])
  const { lanes } = stage
  await stage.run(async () => {
    const voter = lanes.node(0).leadsVoters ? 0 : 1
    const start = () => Promise.all([0, 1].map((lane) => lanes.startLane(voter, lane)))
    const copies = stage.copy(voter)
    await revoke(stage)
    await stage.sleep(25_000)
    lanes.kill(voter)
    for (const [lane, copy] of copies.entries()) putBack(stage.disk(voter, lane), copy)
    await start()
    // Both lanes stop. At its next start, lane 1 waits for the leader's map before it listens.
    await stage.sleep(2_000)
    stage.accept(voter)
    await start()
    await expectRevoked(stage)
  })
})

test('roles: two voters accept the loss of their state, and the third has missed a revocation', async () => {
  await using stage = await withRole([1, 1, 1])
  const { lanes } = stage
  await stage.run(async () => {
    lanes.kill(2)
    await stage.sleep(6_000)
    await revoke(stage)
    await stage.sleep(2_000)
    for (const machine of [0, 1]) lanes.kill(machine)
    for (const machine of [0, 1]) stage.accept(machine)
    await Promise.all([stage.lose(0, 0, 'raft'), stage.lose(1, 0, 'raft'), lanes.startLane(2, 0)])
    await stage.sleep(10_000)
    await expectRevoked(stage)
  })
})

test('roles: a leader is cut off as it continues from a newer map: it leads alone', async () => {
  await using stage = await withRole([1, 1, 1])
  const { lanes } = stage
  await stage.run(async () => {
    lanes.kill(2)
    await stage.sleep(6_000)
    const [copy] = stage.copy(1)
    await revoke(stage)
    await stage.sleep(2_000)
    for (const machine of [0, 1]) lanes.kill(machine)
    // Most voters keep a state, so their logs count. Only the map of node 0 has the revocation.
    putBack(stage.disk(1), copy!)
    // The marks reveal so recent a copy only by chance. This scene needs it to stay unnoticed.
    const unnoticed = jest.spyOn(DiskMark.prototype, 'isOldCopy').mockReturnValue(false)
    const recover = jest.spyOn(Authority.prototype, 'recover')
    await Promise.all([stage.lose(0, 0, 'raft'), lanes.startLane(1, 0), lanes.startLane(2, 0)])
    await stage.until(() => recover.mock.calls.length > 0, 0.1)
    const { members, voters } = recover.mock.calls[0]![0]
    recover.mockRestore()
    expect(voters).toHaveLength(1)
    const { address } = members.find(({ id }) => id === voters[0])!
    const leader = lanes.cluster.contactPoints.indexOf(address)
    lanes.cluster.partition([[leader], [0, 1, 2].filter((each) => each !== leader)])
    await stage.sleep(20_000)
    expect([0, 1, 2].filter((each) => lanes.node(each).leadsVoters)).toEqual([leader])
    lanes.cluster.heal()
    await expectRevoked(stage)
    unnoticed.mockRestore()
  })
})

test('roles: a node cannot store the map with a revocation: it enforces it nevertheless', async () => {
  await using stage = await withRole([1, 1, 1])
  await stage.run(async () => {
    const full = [0, 1, 2].find((each) => !stage.lanes.node(each).leadsVoters)!
    const { faults } = stage.disk(full)
    faults.quotaBytes = 0
    await revoke(stage)
    expect(await mayRead(stage, full)).toBe(false)
    faults.quotaBytes = Number.POSITIVE_INFINITY
    await expectRevoked(stage)
  })
})

deepTest('roles: a machine gets a copy from before a revocation', async () => {
  await using stage = await withRole([2, 1, 1])
  await stage.run(async () => {
    const copy = stage.copy(0)
    expect(await mayRead(stage, 0, 1)).toBe(true)
    await revoke(stage)
    await stage.sleep(25_000)
    await stage.rollBack(0, copy)
    for (const lane of [0, 1]) expect(await mayRead(stage, 0, lane)).toBe(false)
    await expectRevoked(stage)
  })
})

deepTest(
  'roles: a lane has an older file `cluster-map`, and is cut off: it does not start',
  async () => {
    await using stage = await withRole([2, 1, 1])
    const { lanes } = stage
    await stage.run(async () => {
      const [, copy] = stage.copy(0)
      await revoke(stage)
      await stage.sleep(2_000)
      lanes.cluster.partition([lanes.machines[0]!.nodes, [1, 2]])
      lanes.kill(0)
      stage.disk(0, 1).unlink('/data/cluster-map')
      stage.disk(0, 1).put('/data/cluster-map', copy!.get('/data/cluster-map')!)
      const started = lanes.restart(0).then(() => mayRead(stage, 0, 1))
      await stage.sleep(10_000)
      lanes.cluster.heal()
      expect(await started).toBe(false)
      await expectRevoked(stage)
    })
  },
)

deepTest('roles: a revocation during a split, while the new lane is down', async () => {
  await using stage = await withRole([1, 1, 1])
  const { lanes } = stage
  await stage.run(async () => {
    await lanes.restart(0, 2)
    await lanes.connected()
    await stage.change({ add: [lanes.contactPoints[0]!] })
    lanes.cluster.kill(lanes.indexOf(0, 1))
    expect((await revoke(stage)).pending).toEqual(['1.invalid:9002'])
    await lanes.startLane(0, 1)
    await expectRevoked(stage)
  })
})
