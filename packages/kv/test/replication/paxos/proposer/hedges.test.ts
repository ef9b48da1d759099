import { keyHash } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../../redis/test/resp-client'
import { DEFAULT_TUNING } from '../../../../src/replication/paxos/common/paxos-tuning'
import { withCluster } from '../../../node/support'
import { partsOf } from '../../transactions/internals'
import { recordSteps } from '../steps/steps'

afterEach(() => jest.restoreAllMocks())

const HOLD_MS = DEFAULT_TUNING.holdMs
const THREE = { nodes: 3, seed: 1, node: { sync: 'periodic' } } as const

/** Counts the steps of a kind from now on, for each node. */
function counted(cluster: SimulatedCluster, kind: 'prepare' | 'accept'): () => number[] {
  const steps = recordSteps()
  const replicas = [0, 1, 2].map((node) => partsOf(cluster, node).serial.steps.parts.replica)
  return () => replicas.map((replica) => steps(kind, replica).length)
}

/** What a node's own replica has. */
function storedOn(cluster: SimulatedCluster, node: number, name: string): Buffer | undefined {
  const { serial } = partsOf(cluster, node)
  const key = Buffer.from(name)
  const hash = keyHash(key, 0, key.length)
  return serial.sole.find(key, serial.partitionOf(key), hash)?.cell
}

async function repeat(cluster: SimulatedCluster, count: number, ask: (i: number) => unknown) {
  await cluster.run(async () => {
    for (let i = 0; i < count; i += 1) await ask(i)
  })
}

/** Makes a key busy. @returns the node that has answered the rounds, and the spare one. */
async function warm(cluster: SimulatedCluster, client: RespClient): Promise<[number, number]> {
  const prepares = counted(cluster, 'prepare')
  await repeat(cluster, 6, () => client.ask('INCR', 'n'))
  return prepares()[1]! > prepares()[2]! ? [1, 2] : [2, 1]
}

test('spare replicas: a busy key: all replicas store each version', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const [partner, spare] = await warm(cluster, client)
    const accepts = counted(cluster, 'accept')
    await repeat(cluster, 60, () => client.ask('INCR', 'n'))
    await cluster.advance(20 * HOLD_MS)
    expect([accepts()[partner], accepts()[spare]]).toEqual([60, 60])
    expect(storedOn(cluster, 0, 'n')).toBeDefined()
    expect(storedOn(cluster, spare, 'n')).toEqual(storedOn(cluster, 0, 'n'))
  })
})

test('spare replicas: keys that change once: all replicas get them, and only a majority is prepared', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await warm(cluster, client)
    await cluster.advance(2 * HOLD_MS)
    jest.restoreAllMocks()
    const [prepares, accepts] = [counted(cluster, 'prepare'), counted(cluster, 'accept')]
    await repeat(cluster, 20, (i) => client.ask('INCR', `once-${i}`))
    await cluster.advance(2 * HOLD_MS)
    expect(accepts()).toEqual([20, 20, 20])
    // The two other replicas change places if one of them is late.
    expect(prepares()[1]! + prepares()[2]!).toBeLessThan(20 + 5)
  })
})

test('spare replicas: the other replica falls silent: only the first rounds wait for it', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const [partner] = await warm(cluster, client)
    // The link must stay well below the hold. One slow packet would take as long as all rounds.
    cluster.simulation.setLink({ latencyMinMs: 0.5, latencyMaxMs: 1, tailProbability: 0 })
    cluster.pause(partner)
    // A busy key has no prepares, so each turn also changes a new one.
    const change = (name: string) => Promise.all(['n', name].map((key) => client.ask('INCR', key)))
    await repeat(cluster, 5, (i) => change(`first ${i}`))
    const fromMs = cluster.simulation.nowMs
    await repeat(cluster, 15, (i) => change(`later ${i}`))
    const tookMs = cluster.simulation.nowMs - fromMs
    cluster.resume(partner)
    expect(tookMs / 15).toBeLessThan(0.7 * HOLD_MS)
    expect(await cluster.run(client.ask('GET', 'n'))).toBe('26')
  })
})

test('spare replicas: the coordinator stops: the spare replica first gets the last version', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const [partner, spare] = await warm(cluster, client)
    await cluster.run(cluster.node(0).close())
    await cluster.advance(HOLD_MS)
    expect(storedOn(cluster, spare, 'n')).toBeDefined()
    expect(storedOn(cluster, spare, 'n')).toEqual(storedOn(cluster, partner, 'n'))
  })
})
