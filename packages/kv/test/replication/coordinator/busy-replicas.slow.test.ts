import { CELL_STAMP_AT, ReplicaOutcome, stampText } from '@cassiopeia/protocol'
import { type NodeOptions, type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { testSeeds } from '../../../../../test/seed'
import { byTier, deepOnly } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { PeerLink } from '../../../src/base/transport/peer-link'
import { connectClient } from '../../node/support'
import { PartitionCells } from './partition-cells'
import { ATTEMPT_MS, copiesOf, Door, startSites, WEST } from './two-sites'

const MIB = 1024 * 1024

let cluster: SimulatedCluster
afterEach(async () => {
  jest.restoreAllMocks()
  expect(cluster.fatalErrors).toEqual([])
  await cluster.close()
})

/** Makes replicas refuse their first writes. @returns the stamps of all that they are offered. */
function refuse(nodes: readonly number[], times: number): string[] {
  const stamps: string[] = []
  for (const node of nodes) {
    const { local } = cluster.node(node).coordinator.shared
    const write = local.write.bind(local)
    let left = times
    jest.spyOn(local, 'write').mockImplementation((mode, cell, at, ...rest) => {
      stamps.push(stampText(cell, at + CELL_STAMP_AT))
      left -= 1
      return left >= 0 ? ReplicaOutcome.overloaded : write(mode, cell, at, ...rest)
    })
  }
  return stamps
}

describe('busy replicas', () => {
  beforeEach(async () => {
    cluster = await startCluster({ simulated: true })
    await cluster.run(new Door(cluster, 0).set('first', 'v', 'ALL'))
  })

  test('busy replicas: all refuse a write for a while: it is done under its stamp', async () => {
    const stamps = refuse([0, 1, 2], 3)
    expect((await cluster.run(new Door(cluster, 0).set('k', 'v', 'ALL'))).error).toBeUndefined()
    expect(stamps).toEqual(Array(12).fill(stamps[0]))
    expect(await copiesOf(cluster, 'k')).toEqual(['v', 'v', 'v'])
  })

  test('busy replicas: one refuses, and one hangs: the write does not wait for that', async () => {
    refuse([1], 1)
    cluster.pause(2)
    const { error, tookMs } = await cluster.run(new Door(cluster, 0).set('k', 'v', 'QUORUM'))
    cluster.resume(2)
    expect([error, tookMs < ATTEMPT_MS]).toEqual([undefined, true])
  })

  test('busy replicas: their links are full: the write is sent when there is space', async () => {
    const hasBudget = jest.spyOn(PeerLink.prototype, 'hasBudgetFor')
    for (let i = 0; i < 4; i += 1) hasBudget.mockReturnValueOnce(false)
    expect((await cluster.run(new Door(cluster, 0).set('k', 'v', 'ALL'))).error).toBeUndefined()
  })

  test('busy replicas: they never have space: refused in time, and never applied', async () => {
    const stamps = refuse([0, 1, 2], Number.POSITIVE_INFINITY)
    const door = new Door(cluster, 0, ATTEMPT_MS)
    const { error, tookMs } = await cluster.run(door.set('k', 'v', 'QUORUM'))
    expect(error).toMatchObject({ code: 'CASSIO_OVERLOADED', applied: 'none' })
    expect(tookMs).toBeLessThan(ATTEMPT_MS)
    expect(stamps.length).toBeLessThan(30)
    jest.restoreAllMocks()
    await cluster.advance(2_000)
    expect(await copiesOf(cluster, 'k')).toEqual([undefined, undefined, undefined])
  })

  test('busy replicas: the coordinator stops until the deadline: nothing more is sent', async () => {
    refuse([0, 1, 2], Number.POSITIVE_INFINITY)
    const acks = jest.spyOn(cluster.node(0).coordinator.writes, 'onAck')
    const answer = new Door(cluster, 0, ATTEMPT_MS).set('k', 'v', 'QUORUM')
    // A refusal that the coordinator has not read by the deadline leaves the outcome unknown.
    await cluster.simulation.runUntil(() => acks.mock.lastCall?.[0].core.pending === 0, 1_000)
    cluster.pause(0)
    jest.restoreAllMocks()
    await cluster.advance(2 * ATTEMPT_MS)
    cluster.resume(0)
    expect((await cluster.run(answer)).error).toMatchObject({ applied: 'none' })
    await cluster.advance(100)
    expect(await copiesOf(cluster, 'k')).toEqual([undefined, undefined, undefined])
  })

  test('busy replicas: all refuse a mutation once: it is done', async () => {
    for (const node of [0, 1, 2]) {
      const { local } = cluster.node(node).coordinator.shared
      jest.spyOn(local, 'writeTogether').mockReturnValueOnce(ReplicaOutcome.overloaded)
    }
    const node = cluster.node(0)
    const cells = PartitionCells.of(node, 7)
    node.coordinator.shared.ports.time.refresh()
    await expect(cluster.run(cells.mutate(node, [cells.cell(node, 'a', 'v')]))).resolves.toBe(
      undefined,
    )
  })
})

test('busy replicas: in another datacenter that the level needs: the write is done', async () => {
  cluster = await startSites()
  refuse(cluster.nodesIn('east'), 2)
  const { error } = await cluster.run(new Door(cluster, WEST).set('k', 'v', 'EACH_QUORUM'))
  expect(error).toBeUndefined()
})

test('busy replicas: the first SET of a pipeline is sent again: the second one wins', async () => {
  cluster = await startCluster({ simulated: true, nodes: 1 })
  const client = await RespClient.dial(cluster)
  await cluster.run(client.ask('SET', 'k', 'old'))
  refuse([0], 1)
  const answers = [client.ask('SET', 'k', 'a'), client.ask('SET', 'k', 'b'), client.ask('GET', 'k')]
  expect(await cluster.run(Promise.all(answers))).toEqual(['OK', 'OK', 'b'])
  expect(await copiesOf(cluster, 'k')).toEqual(['b'])
})

interface Case {
  readonly others: 'GETSETs' | 'writes of the SDK'
  readonly nodes: number
  readonly valueBytes: number
  readonly node: Partial<NodeOptions>
}

const SMALL_NODE = { totalMemoryBytes: 512 * MIB }
/** Its store, links and coordinator hold as many values of 200 kB as `SMALL_NODE`'s do of 1 MB. */
const TINY_NODE = {
  memoryBytesMax: 16 * MIB,
  outputBytesMax: 2 * MIB,
  operationBytesMax: 1.5 * MIB,
}
const WRITERS = 16
const ROUNDS = 3

const CASES: readonly Case[] = [
  { others: 'GETSETs', nodes: 1, valueBytes: 1_000_000, node: SMALL_NODE },
  { others: 'writes of the SDK', nodes: 1, valueBytes: 200_000, node: TINY_NODE },
  ...deepOnly<Case>(
    { others: 'GETSETs', nodes: 3, valueBytes: 200_000, node: TINY_NODE },
    { others: 'GETSETs', nodes: 3, valueBytes: 1_000_000, node: SMALL_NODE },
    { others: 'writes of the SDK', nodes: 3, valueBytes: 200_000, node: TINY_NODE },
  ),
]

/** Connects a client to the first node. @returns its way to write a key, which never rejects. */
async function writerOf(others: Case['others'], name: string, value: Buffer) {
  if (others === 'GETSETs') {
    const client = await RespClient.dial(cluster, 0, name)
    return (key: string): Promise<unknown> => client.ask('GETSET', key, value)
  }
  const client = await connectClient(cluster, { name })
  return (key: string): Promise<unknown> => client.set(key, value).catch((error) => error)
}

for (const { others, nodes, valueBytes, node } of CASES) {
  const title = `busy replicas: SETs beside ${others} of ${valueBytes} bytes, ${nodes} nodes: none fails or starves`
  testSeeds(title, byTier(1, 3), async (seed) => {
    cluster = await startCluster({ simulated: true, seed, nodes, node })
    const value = Buffer.alloc(valueBytes, 'v')
    const writers = []
    for (let i = 0; i < WRITERS; i += 1) writers.push(await writerOf(others, `writer-${i}`, value))
    const setter = await RespClient.dial(cluster)
    for (let i = 0; i < nodes; i += 1) cluster.machine(i).disk.faults.slowFactor = 50
    const answers: unknown[] = []
    const writing = writers.map(async (write, i) => {
      for (let k = 0; k < ROUNDS; k += 1) answers.push(await write(`${i}/${k}`))
    })
    await cluster.advance(10)
    const sets = ['a', 'b', 'c'].map((key) => setter.ask('SET', key, value))
    expect(await cluster.run(Promise.all(sets))).toEqual(['OK', 'OK', 'OK'])
    const answeredBefore = answers.length
    await cluster.run(Promise.all(writing))
    if (others !== 'GETSETs') return
    expect(answers.filter((answer) => answer !== null)).toEqual([])
    expect(answeredBefore).toBeLessThan((WRITERS * ROUNDS) / 2)
  })
}
