import type { NodeStatus } from '@cassiopeia/protocol'
import type { SeatCounters } from '../../../packages/kv/src/cluster/gossip/seat-counters'
import { insideOf } from '../../inside'
import { RedisClient } from '../protocols/redis-client'
import { type GossipWorld, IDLE_MS, SECRET } from './world'

/**
 * The detector's threshold is 18.4 mean gaps after the last heartbeat. A node that gets only relayed
 * heartbeats may take their gaps for a tenth longer than 200 ms, and date the last one 200 ms late.
 * Verdicts follow every 200 ms.
 */
const HUNG_MS = 4_500
/** A fault that causes no suspicion is watched for this long. */
const WATCHED_MS = 4_500
const KEYS = 48

function countersOf(world: GossipWorld, index: number): Buffer {
  return (Reflect.get(world.gossipOf(index), 'counters') as SeatCounters).encoded
}

function isNoticed(world: GossipWorld, victim: number): () => boolean {
  return () => world.healthy.every((observer) => !world.sees(observer, victim))
}

/** Sends Redis commands to one node. AUTH fails without harm if that has no secret. */
async function ask(
  { cluster }: GossipWorld,
  index: number,
  commands: string[][],
): Promise<string[]> {
  const client = new RedisClient(cluster.clientPorts(), () => [cluster.contactPoints[index]!], 0)
  const answers = await cluster.run(client.pipeline([['AUTH', SECRET], ...commands]))
  return answers.slice(1).map(String)
}

/** Keeps new maps from a node, as a full disk does. @returns a function that ends that. */
function holdMaps(world: GossipWorld, index: number): () => void {
  const store = Reflect.get(world.membershipOf(index), 'mapStore')
  store.keep = async () => {}
  return () => Reflect.deleteProperty(store, 'keep')
}

/** Each fault begins when all links rest that may. */
export const FAULTS = {
  async hang(world: GossipWorld) {
    const victim = world.pick()
    world.troubled.add(victim)
    world.cluster.pause(victim)
    await world.within(HUNG_MS, 'dead-noticed', isNoticed(world, victim))
    world.cluster.resume(victim)
  },

  async kill(world: GossipWorld) {
    const victim = world.pick()
    world.troubled.add(victim)
    world.cluster.kill(victim)
    await world.within(600, 'dead-noticed', isNoticed(world, victim))
    await world.pass(world.random.below(2_000))
    await world.cluster.run(world.cluster.restart(victim))
    await world.settle()
    // Its counter has begun again, below the one that the others know.
    await world.pass(WATCHED_MS)
  },

  async stall(world: GossipWorld) {
    const victim = world.pick()
    world.cluster.pause(victim)
    await world.pass(2_500)
    // It may suspect the others until it has read their heartbeats.
    world.cluster.resume(victim)
    await world.pass(2_000)
  },

  /** Heartbeats go round the cut. */
  async 'one-way cut'(world: GossipWorld) {
    const { cluster } = world
    const from = world.pick()
    for (const to of world.nodes.filter((each) => each !== from && world.random.chance(0.4))) {
      cluster.simulation.cut(cluster.machine(from), cluster.machine(to), 'one-way')
    }
    await world.pass(WATCHED_MS)
    cluster.heal()
  },

  /** A node comes back from a partition of hours, with counters that seem to be ahead. */
  async 'stale counters'(world: GossipWorld) {
    const counters = countersOf(world, world.pick())
    for (let at = 0; at < counters.length; at += 2) {
      const ahead = 1_000 + world.random.below(30_000)
      counters.writeUInt16BE((counters.readUInt16BE(at) + ahead) & 0xffff, at)
    }
    await world.pass(WATCHED_MS)
  },

  async 'counters wrap'(world: GossipWorld) {
    for (const index of world.nodes) countersOf(world, index).fill(Buffer.from([0xff, 0xfd]))
    await world.pass(WATCHED_MS + 1_000)
  },

  async 'clock jumps'(world: GossipWorld) {
    const victim = world.pick()
    const { stamper } = world.cluster.node(victim).coordinator.shared
    world.cluster.skewClock(victim, 700)
    await world.within(1_500, 'clock-confirmed', () => stamper.refusal() === undefined)
  },

  /** Writes, reads and a status go through links that rest. */
  async use(world: GossipWorld) {
    const { cluster } = world
    const keys = Array.from({ length: KEYS }, (_, index) => `key-${index}`)
    const value = `${cluster.simulation.nowMs}`
    const [writer, reader] = [world.pick(), world.pick()]
    const written = await ask(
      world,
      writer,
      keys.map((key) => ['SET', key, value]),
    )
    world.check(
      'served',
      written.every((answer) => answer === 'OK'),
      `${written}`,
    )
    const read = await ask(
      world,
      reader,
      keys.map((key) => ['GET', key]),
    )
    world.check(
      'served',
      read.every((answer) => answer === value),
      `${read}`,
    )

    await world.settle()
    const status = await cluster.run(cluster.node(world.pick()).onClientCall('status', null, 0))
    const loads = (status as NodeStatus).members.map(({ load }) => load?.keys ?? Number.NaN)
    world.check('loads-shown', loads.reduce((sum, each) => sum + each) >= KEYS, `${loads}`)
  },

  /** A node that is asked needs its own link back, to announce that it stops. */
  async 'one-sided use'(world: GossipWorld) {
    const from = world.pick()
    const to = world.pick(world.restingOf(from))
    const peer = world.membershipOf(from).peerAt(world.cluster.contactPoints[to]!)!
    const { calls } = insideOf(world.cluster.node(from))
    for (let passedMs = 0; passedMs < 3 * IDLE_MS; passedMs += 200) {
      await world.cluster.run(calls.call(peer, 'traffic', null, 500))
      await world.pass(200)
    }
    world.check('links-paired', !world.restingOf(to).includes(from), `node ${to} rests`)
  },
} satisfies Record<string, (world: GossipWorld) => Promise<void>>

/** A node joins while another one keeps its earlier map, which has fewer seats. */
export async function join(world: GossipWorld): Promise<void> {
  const late = world.pick(world.nodes.filter((index) => !world.cluster.node(index).leadsVoters))
  const release = holdMaps(world, late)
  await world.cluster.run(world.cluster.startNewcomer())
  await world.pass(WATCHED_MS)
  release()
}
