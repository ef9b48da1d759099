import { KeyedRandom } from '@cassiopeia/env'
import { RespClient } from '../../packages/redis/test/resp-client'
import { type SimulatedCluster, startCluster } from '../../packages/server/src'

const MESSAGES = ['one', 'two', 'three']
/** SUBSCRIBE must be answered in this time, whatever has happened to other nodes. */
const SUBSCRIBE_MS_MAX = 6_000

/** One round. Its nodes are given by index. */
interface Round {
  readonly cluster: SimulatedCluster
  readonly subscriber: number
  publisher: number
  /** A client of the publisher. */
  client: RespClient
}

/**
 * Begins a fault before SUBSCRIBE is sent.
 * @returns what ends it, if anything must. That is called as soon as the subscription is confirmed.
 */
type Fault = (round: Round) => Promise<(() => unknown) | undefined>

const machines = ({ cluster, subscriber, publisher }: Round) =>
  [cluster.machine(subscriber), cluster.machine(publisher)] as const

async function untilLinked({ cluster, subscriber, publisher }: Round): Promise<void> {
  const address = cluster.contactPoints[subscriber]!
  // The publisher must first notice that its connection was lost.
  await cluster.simulation.sleep(45)
  while (!cluster.node(publisher).sees([address])) await cluster.simulation.sleep(1)
}

/** After each of these, a node that sent every message to all others would deliver it. */
const FAULTS: Readonly<Record<string, Fault>> = {
  'nothing fails': async () => undefined,
  'the two are cut off from each other': async (round) => {
    round.cluster.simulation.cut(...machines(round))
    return () => round.cluster.heal()
  },
  'the publisher is cut off from all': async ({ cluster, publisher }) => {
    const others = [...cluster.contactPoints.keys()].filter((each) => each !== publisher)
    cluster.partition([[publisher], others])
    return () => cluster.heal()
  },
  'the publisher is paused': async ({ cluster, publisher }) => {
    cluster.pause(publisher)
    return () => cluster.resume(publisher)
  },
  'the publisher is paused, and gets nothing from the subscriber': async (round) => {
    round.cluster.pause(round.publisher)
    round.cluster.simulation.cut(...machines(round), 'one-way')
    return () => {
      round.cluster.resume(round.publisher)
      round.cluster.heal()
    }
  },
  'the announcement overtakes a promise': async (round) => {
    const { cluster } = round
    const [subscriber, publisher] = machines(round)
    // After a pause the publisher asks again. That answer is slower than the announcement.
    cluster.pause(round.publisher)
    await cluster.simulation.sleep(1_000)
    cluster.resume(round.publisher)
    await cluster.simulation.sleep(500)
    cluster.simulation.setLink({ latencyMinMs: 100, latencyMaxMs: 100 }, subscriber, publisher)
    void round.client.ask('PUBLISH', 'news', 'too early')
    await cluster.simulation.sleep(10)
    cluster.simulation.setLink({ latencyMinMs: 1, latencyMaxMs: 1 }, subscriber, publisher)
    return () => cluster.simulation.sleep(200)
  },
  'their connections are reset': async (round) => {
    round.cluster.simulation.resetConnections(...machines(round))
    await untilLinked(round)
    return undefined
  },
  'the publisher is down': async (round) => {
    round.cluster.kill(round.publisher)
    return async () => {
      await round.cluster.restart(round.publisher)
      await untilLinked(round)
    }
  },
  'the subscriber has restarted': async (round) => {
    round.cluster.kill(round.subscriber)
    await round.cluster.restart(round.subscriber)
    await untilLinked(round)
    return undefined
  },
  'the publisher joins': async (round) => async () => {
    round.publisher = await round.cluster.startNewcomer()
    await round.cluster.members.begin({ add: [round.cluster.contactPoints[round.publisher]!] })
    await untilLinked(round)
  },
}

/**
 * In each round a node without subscribers gets one, and another node publishes as soon as that is
 * confirmed. Packets from the first to the second are slow, so an announcement loses every race.
 * @param only Runs only the rounds whose faults match.
 * @returns what was wrong, in words.
 */
export async function runPublishWorld(seed: number, only = /./): Promise<string[]> {
  const random = new KeyedRandom(seed, 'publish world')
  const nodes = 3 + random.below(3)
  const node = { partitionBits: 10 }
  const cluster = await startCluster({ nodes, node, simulated: true, seed: `publish ${seed}` })
  const found: string[] = []
  try {
    for (const [name, fault] of Object.entries(FAULTS).filter(([each]) => only.test(each))) {
      const subscriber = random.below(nodes)
      const publisher = (subscriber + 1 + random.below(nodes - 1)) % nodes
      const client = await RespClient.dial(cluster, publisher)
      const problems = await runRound({ cluster, subscriber, publisher, client }, fault)
      found.push(...problems.map((problem) => `${name}: ${problem}`))
    }
  } finally {
    await cluster.close()
  }
  return found
}

async function runRound(round: Round, fault: Fault): Promise<string[]> {
  const { cluster } = round
  const { simulation } = cluster
  const problems: string[] = []
  await cluster.advance(1_000)
  // The answer is a promise that the node has no subscribers.
  let publisher = round.client
  await cluster.run(publisher.ask('PUBLISH', 'news', 'too early'))
  const slowLink = machines(round)
  simulation.setLink({ latencyMinMs: 20, latencyMaxMs: 40 }, ...slowLink)
  const end = await cluster.run(fault(round))

  const subscriber = await RespClient.dial(cluster, round.subscriber)
  const askedMs = simulation.nowMs
  const confirmation = await cluster.run(subscriber.ask('SUBSCRIBE', 'news'))
  const waitedMs = simulation.nowMs - askedMs
  if (`${confirmation}` !== 'subscribe,news,1') problems.push(`SUBSCRIBE got ${confirmation}`)
  if (waitedMs > SUBSCRIBE_MS_MAX) problems.push(`SUBSCRIBE took ${waitedMs} ms`)

  const ending = end?.()
  if (ending instanceof Promise) {
    await cluster.run(ending)
    publisher = await RespClient.dial(cluster, round.publisher)
  }
  const counts = Promise.all(MESSAGES.map((each) => publisher.ask('PUBLISH', 'news', each)))
  if (`${await cluster.run(counts)}` !== '1,1,1') problems.push(`PUBLISH counted ${await counts}`)
  const received: unknown[] = []
  for (const _ of MESSAGES) void subscriber.next().then((each) => received.push(each))
  await cluster.advance(500)
  const expected = MESSAGES.map((each) => ['message', 'news', each])
  if (`${received}` !== `${expected}`) problems.push(`the subscriber got [${received}]`)

  simulation.setLink({ latencyMinMs: 0.1, latencyMaxMs: 1 }, ...slowLink)
  for (const client of [subscriber, publisher, round.client]) client.destroy()
  return problems
}
