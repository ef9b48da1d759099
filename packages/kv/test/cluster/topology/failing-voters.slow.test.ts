import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'

/** Starts a cluster, and returns the indexes of its nodes by their part in Raft. */
async function elect(nodes: number) {
  const node = { partitionBits: 10, replicationFactor: 2 }
  const cluster = await startCluster({ simulated: true, seed: 1, nodes, node })
  await cluster.advance(6_000)
  const all = cluster.contactPoints.map((_, index) => index)
  const inside = (index: number) => insideOf(cluster.node(index)).membership
  const indexOf = (id: string) => all.find((index) => cluster.node(index).nodeId === id)!
  const leader = all.find((index) => inside(index).changes.authority.isLeader)!
  const voters = inside(leader).changes.authority.voters.map(indexOf)
  const followers = voters.filter((index) => index !== leader)
  return { cluster, leader, followers, others: all.filter((index) => !voters.includes(index)) }
}

function askLeader(cluster: SimulatedCluster, through: number): Promise<unknown> {
  const node = cluster.node(through)
  return cluster.run(node.onClientCall('members', { action: 'progress' }, node.nowMs() + 5_000))
}

test('voters: a follower hangs: a node without a vote reaches the leader', async () => {
  const { cluster, followers, others } = await elect(4)
  cluster.pause(followers[0]!)
  await cluster.advance(4_500)
  await askLeader(cluster, others[0]!)
  cluster.resume(followers[0]!)
  await cluster.close()
})

test('voters: the one that is to remain cannot save its log: the leader stays', async () => {
  const { cluster, leader, followers } = await elect(3)
  const { disk } = cluster.machine(followers[0]!).ports
  const rename = disk.rename.bind(disk)
  const full = Object.assign(new Error('the disk is full'), { code: 'ENOSPC' })
  disk.rename = (from, to) => (to.endsWith('/raft') ? Promise.reject(full) : rename(from, to))
  await cluster.run(cluster.members.begin({ drain: [cluster.contactPoints[followers[1]!]!] }))
  await cluster.advance(6_000)
  await askLeader(cluster, leader)
  await cluster.close()
})

test('voters: both sides of a partition get new addresses: they meet through join', async () => {
  const { cluster, followers, leader, others } = await elect(4)
  const join = async () => [...cluster.contactPoints]
  const minority = [followers[0]!, others[0]!]
  const majority = [followers[1]!, leader]
  cluster.partition([minority, majority])
  for (const index of [...minority, ...majority]) {
    cluster.readdress(index, 9001)
    await cluster.run(cluster.restart(index, { join }))
    await cluster.advance(6_000)
  }
  cluster.heal()
  await cluster.advance(12_000)
  await askLeader(cluster, others[0]!)
  await cluster.close()
})
