import { keyHash } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '../../../src'
import { DEFAULT_TUNING } from '../../../src/replication/paxos/paxos-tuning'
import { SerialReplica } from '../../../src/replication/paxos/serial-replica'
import { withCluster } from '../../node/support'
import { RespClient } from '../../protocols/redis/resp-client'
import { partsOf } from '../transactions/internals'

afterEach(() => jest.restoreAllMocks())

const HOLD_MS = DEFAULT_TUNING.holdMs
const THREE = { nodes: 3, seed: 1, node: { sync: 'periodic' } } as const

/** Counts the calls of a method, for each node. */
function counted(cluster: SimulatedCluster, method: keyof SerialReplica): () => number[] {
  const spy = jest.spyOn(SerialReplica.prototype, method)
  const replicas = [0, 1, 2].map((node) => partsOf(cluster, node).serial.own.own)
  return () => replicas.map((replica) => spy.mock.contexts.filter((it) => it === replica).length)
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

test('spare replicas: a busy key: one replica stores few versions, and the last one soon', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const [partner, spare] = await warm(cluster, client)
    const accepts = counted(cluster, 'accept')
    await repeat(cluster, 60, () => client.ask('INCR', 'n'))
    await cluster.advance(2 * HOLD_MS)
    expect(accepts()[partner]).toBe(60)
    expect(accepts()[spare]).toBeLessThan(30)
    expect(storedOn(cluster, 0, 'n')).toBeDefined()
    expect(storedOn(cluster, spare, 'n')).toEqual(storedOn(cluster, 0, 'n'))
  })
})

test('spare replicas: keys that change once: all replicas get them, and only a majority is prepared', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const [, spare] = await warm(cluster, client)
    await cluster.advance(2 * HOLD_MS)
    jest.restoreAllMocks()
    const [prepares, accepts] = [counted(cluster, 'prepare'), counted(cluster, 'accept')]
    await repeat(cluster, 20, (i) => client.ask('INCR', `once-${i}`))
    await cluster.advance(2 * HOLD_MS)
    expect(accepts()).toEqual([20, 20, 20])
    expect(prepares()[spare]).toBeLessThan(5)
  })
})

test('spare replicas: a replica has an earlier version: all replicas get every call', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await cluster.run(client.ask('INCR', 'first'))
    await cluster.advance(2 * HOLD_MS)
    partsOf(cluster, 0).serial.view.peers.find(Boolean).takesDifferences = false
    const [prepares, accepts] = [counted(cluster, 'prepare'), counted(cluster, 'accept')]
    await repeat(cluster, 10, () => client.ask('INCR', 'n'))
    await cluster.advance(2 * HOLD_MS)
    expect([new Set(prepares()).size, accepts()]).toEqual([1, [10, 10, 10]])
  })
})

test('spare replicas: the other replica falls silent: only the first rounds wait for it', async () => {
  await withCluster(THREE, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const [partner] = await warm(cluster, client)
    cluster.pause(partner)
    await repeat(cluster, 5, () => client.ask('INCR', 'n'))
    const fromMs = cluster.simulation.nowMs
    await repeat(cluster, 15, () => client.ask('INCR', 'n'))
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

test.each<[string, (i: number) => (string | number)[]]>([
  ['a queue', (i) => (i % 2 === 0 ? ['LPUSH', 'list', `${i}`.padEnd(200)] : ['RPOP', 'list'])],
  ['a stream', (i) => ['XADD', 'stream', '*', 'n', i]],
])('spare replicas: %s changes at both ends: replicas get only differences', async (_, words) => {
  // Above this level, both would take the large form.
  await withCluster({ ...THREE, node: { ...THREE.node, featureLevelMax: 2 } }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const texts = Array.from({ length: 200 }, (_, i) => `old ${i}`.padEnd(200))
    await cluster.run(client.ask('RPUSH', 'list', ...texts))
    await cluster.run(client.ask('XADD', 'stream', '*', 'all', texts.join('')))
    await cluster.advance(2 * HOLD_MS)
    const changes = jest.spyOn(SerialReplica.prototype, 'acceptChange')
    const accepts = counted(cluster, 'accept')
    await repeat(cluster, 40, (i) => client.ask(...words(i)))
    await cluster.advance(2 * HOLD_MS)
    const [, first, second] = accepts()
    expect(changes.mock.calls).toHaveLength(first! + second!)
    const answers = await Promise.all(changes.mock.results.map(({ value }) => value))
    expect(answers.filter(({ isBaseMissing }) => isBaseMissing)).toEqual([])
    const key = String(words(0)[1])
    expect(storedOn(cluster, 1, key)).toEqual(storedOn(cluster, 0, key))
    expect(storedOn(cluster, 2, key)).toEqual(storedOn(cluster, 0, key))
  })
})
