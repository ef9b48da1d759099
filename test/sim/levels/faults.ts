import type { CassioError } from '@cassiopeia/protocol'
import { votersOf } from '../../../packages/kv/src/cluster/topology/voters'
import { LATER, type LevelWorld, type Program } from './world'

/** The faults that meet an attempt to raise the level. Each resolves when it is over. */
export const FAULTS = Object.freeze([
  loseLeader,
  cutLeader,
  loseMember,
  downgrade,
  joinEarlier,
  // Twice as often, because it matters only at the early moments.
  joinEarlier,
  joinLater,
  lateMap,
  fillDisk,
])

/** A node that is told to recover waits 10 s, and 2 s for each live node before it. */
const RECOVERED_MS = 25_000

async function loseLeader(world: LevelWorld): Promise<void> {
  const { leader } = world
  if (leader !== undefined) await lose(world, leader)
}

function loseMember(world: LevelWorld): Promise<void> {
  return lose(world, world.pick(world.nodes))
}

async function lose(world: LevelWorld, index: number): Promise<void> {
  end(world, index)
  await world.sleep(100, 8_000)
  // An operator may try the earlier program on a node that was down.
  await (world.random.chance(0.4) ? tryEarlier(world, index) : world.start(index, LATER))
}

async function cutLeader(world: LevelWorld): Promise<void> {
  const { leader, nodes, cluster } = world
  if (leader === undefined) return
  world.note(`node ${leader} is cut off`)
  cluster.partition([[leader], nodes.filter((index) => index !== leader)])
  await world.sleep(500, 8_000)
  cluster.heal()
}

function downgrade(world: LevelWorld): Promise<void> {
  const index = world.pick(world.nodes)
  end(world, index)
  return tryEarlier(world, index)
}

/** Runs the earlier program for a while, if it starts. */
async function tryEarlier(world: LevelWorld, index: number): Promise<void> {
  const error = await world.start(index, world.earlier)
  world.seen.add(error?.code === 'CASSIO_CONFIG' ? 'downgrade refused' : 'downgraded')
  if (error === undefined) await world.sleep(500, 5_000)
  await world.start(index, LATER)
}

function joinEarlier(world: LevelWorld): Promise<void> {
  return join(world, world.earlier)
}

function joinLater(world: LevelWorld): Promise<void> {
  return join(world, LATER)
}

async function join(world: LevelWorld, program: Program): Promise<void> {
  const { cluster } = world
  const index = cluster.contactPoints.length
  world.note(`node ${index} joins with ${JSON.stringify(program)}`)
  cluster.startNewcomer(program).then(
    () => world.seen.add(program === world.earlier ? 'earlier node joined' : 'later node joined'),
    ({ code }: CassioError) => code === 'CASSIO_REFUSED' && world.seen.add('join refused'),
  )
  await world.sleep(3_000, 6_000)
  if (program === world.earlier) await world.start(index, LATER)
}

async function lateMap(world: LevelWorld): Promise<void> {
  const index = world.pick(world.nodes)
  world.note(`maps do not reach node ${index}`)
  world.late.add(index)
  await world.sleep(2_000, 8_000)
  world.late.delete(index)
}

async function fillDisk(world: LevelWorld): Promise<void> {
  const index = world.pick(world.nodes)
  const { disk } = world.cluster.machine(index)
  world.note(`the disk of node ${index} is full`)
  disk.faults.quotaBytes = disk.usedBytes
  await world.sleep(1_000, 5_000)
  disk.faults.clear()
}

/**
 * Most voters are lost for good, and no new map has reached the others. One of these recovers. It
 * may have confirmed a level that its map lacks, and the lost nodes may have used that level.
 */
export async function loseVoters(world: LevelWorld, atMoment: Promise<void>): Promise<void> {
  const { latest } = world
  const voters = latest.members.filter(({ id }) => votersOf(latest).includes(id))
  const indexes = voters.map((member) => world.indexOf(member))
  const doomed = indexes.slice(0, Math.floor(indexes.length / 2) + 1)
  const survivors = world.nodes.filter((index) => !doomed.includes(index))
  for (const index of survivors) world.late.add(index)
  await atMoment
  await world.sleep(0, world.pick([5, 1_000]))
  for (const index of doomed) {
    end(world, index)
    world.lost.add(index)
  }
  // A restart ends what the voters among them have in memory.
  for (const index of survivors) end(world, index)
  world.late.clear()
  const [heir, ...others] = survivors
  for (const index of others) {
    const error = await world.start(index, world.pick([world.earlier, LATER]))
    if (error !== undefined) await world.start(index, LATER)
  }
  await world.start(heir!, { ...LATER, recover: true })
  await world.sleep(RECOVERED_MS)
  for (const index of others) await world.start(index, LATER)
}

function end(world: LevelWorld, index: number): void {
  if (!world.cluster.machine(index).alive) return
  const how = world.pick(['kill', 'powerCut'] as const)
  world.note(`node ${index}: ${how}`)
  world.cluster[how](index)
}
