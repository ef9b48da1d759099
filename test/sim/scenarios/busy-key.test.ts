import { CassioClient } from '@cassiopeia/client'
import { ConflictedKeys } from '../../../packages/kv/src/replication/coordinator/conflicted-keys'
import { askReplica, Step, StepKind } from '../../../packages/kv/src/replication/paxos/steps/step'
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import { RespClient } from '../../../packages/redis/test/resp-client'
import { type SimulatedCluster, startCluster } from '../../../packages/server/src'
import { chooseSeed, testSeeds } from '../../seed'
import { byTier, deepOnly } from '../../tiers'

let cluster: SimulatedCluster
let clients: CassioClient[]

beforeEach(async () => {
  cluster = await startCluster({ simulated: true, seed: chooseSeed(), node: { partitionBits: 10 } })
  clients = []
})

afterEach(async () => {
  jest.restoreAllMocks()
  await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
  await cluster.close()
})

/** Connects a client that reaches only these nodes. */
async function connect(nodes = [0, 1, 2]): Promise<CassioClient> {
  const name = `program-${clients.length}`
  const ports = cluster.clientPorts(name)
  for (const node of [0, 1, 2]) {
    if (!nodes.includes(node)) cluster.simulation.cut(name, `node-${node}`)
  }
  const contactPoints = nodes.map((node) => cluster.contactPoints[node]!)
  const client = new CassioClient({ contactPoints, ports })
  clients.push(client)
  await cluster.run(client.connect())
  return client
}

function keyLedBy(client: CassioClient, node: number): string {
  const keys = Array.from({ length: 99 }, (_, i) => `key${i}`)
  return keys.find((key) => client.where(key).replicas[0]!.address === cluster.contactPoints[node])!
}

test.each([[4, 1, 4] as const, ...deepOnly([20, 0, 1], [2, 0, 100], [8, 4, 0])])(
  'scenario: %d programs set a key, %d get it and %d increment it: no call fails',
  async (setters, getters, incrementers) => {
    for (let i = 0; i < setters + getters + incrementers; i += 1) await connect()
    await cluster.advance(2_000)
    const { simulation } = cluster
    const endMs = simulation.nowMs + byTier(400, 2_500)
    const errors: string[] = []
    const work = async (client: CassioClient, i: number) => {
      const read = () => (i < setters + getters ? client.get('n') : client.increment('n'))
      while (simulation.nowMs < endMs) {
        await (i < setters ? client.set('n', i) : read()).catch((error) => errors.push(`${error}`))
      }
    }
    await cluster.run(() => Promise.all(clients.map(work)))
    expect(errors).toEqual([])
  },
)

test.each([
  ['the next lock', false],
  ['the next del', true],
])('scenario: the del of a lock is late, and meets %s: one holder', async (_, healsEarly) => {
  const [first, others] = [await connect([0]), await connect([1, 2])]
  await cluster.advance(3_000)
  const { simulation } = cluster
  const key = keyLedBy(first, 1)
  const take = async (name: string) => (await others.set(key, name, { ifAbsent: true })).applied
  const { faults } = cluster.machine(0).disk
  await cluster.run(async () => {
    await take('A')
    await simulation.sleep(100)
    faults.slowFactor = 1_000
    simulation.cut('node-0', 'node-2')
    const released = first.del(key).catch(() => {})
    while (!(await take('B'))) await simulation.sleep(1)
    await others.del(key)
    if (healsEarly) simulation.heal('node-0', 'node-2', 'one-way')
    await simulation.sleep(10)
    expect(await take('C')).toBe(true)
    faults.slowFactor = 1
    simulation.heal('node-0', 'node-2')
    await released
    expect(await take('D')).toBe(false)
  })
})

test.each(['ONE', 'QUORUM', 'ALL'] as const)(
  'scenario: the answer to a set at %s is lost: its retry undoes no increment',
  async (consistency) => {
    const [writer, counter] = [await connect([0]), await connect()]
    await cluster.advance(3_000)
    const { simulation } = cluster
    await cluster.run(async () => {
      simulation.cut('node-0', 'program-0', 'one-way')
      const written = writer.set('n', 100, { consistency }).catch(() => {})
      await simulation.sleep(100)
      expect(await counter.increment('n')).toBe(101)
      simulation.resetConnections('program-0', 'node-0')
      simulation.heal()
      await written
      expect(Number(await counter.get('n', { consistency: 'ALL' }))).toBe(101)
    })
  },
)

test('scenario: a set outlasts its first attempt beside increments: it succeeds, once', async () => {
  const [writer, counter] = [await connect([0]), await connect()]
  await cluster.advance(3_000)
  const { simulation } = cluster
  const key = keyLedBy(writer, 1)
  const { serial } = partsOf(cluster, 1)
  const run = serial.run.bind(serial)
  // The leader's answer to the first attempt is late, and an increment builds on the write.
  let sum: Promise<unknown> | undefined
  serial.run = async (...call: [Buffer, unknown, number, { written?: Buffer }?]) => {
    const result = await run(...call)
    if (call[3]?.written === undefined || sum !== undefined) return result
    sum = counter.increment(key)
    await simulation.sleep(400)
    return result
  }
  jest.spyOn(ConflictedKeys.prototype, 'has').mockReturnValueOnce(true)
  await cluster.run(writer.set(key, 100))
  expect([await sum, Number(await cluster.run(counter.get(key)))]).toEqual([101, 101])
})

/** Has a replica promise a round, so that it refuses the key's plain writes. */
function prepare(node: number, key: Buffer): Promise<unknown> {
  const { serial } = partsOf(cluster, node)
  const step = new Step(StepKind.prepare, 1, serial.partitionOf(key), key)
  step.ballot = Buffer.from(serial.newToken(), 'hex')
  return askReplica(serial.steps, step)
}

/**
 * Sets a key through node 0, while the rounds of its leader lose for longer than an attempt.
 * Meanwhile node 2 sets and increments the key, so that its record forgets the earlier operations.
 * @param isSent Whether the set meets a round as a plain write. If not, it joins the rounds at once.
 */
async function setWhileRoundsLose(isSent: boolean): Promise<unknown> {
  const [writer, other] = [await connect([0]), await RespClient.dial(cluster, 2)]
  await cluster.advance(3_000)
  const { simulation } = cluster
  const key = keyLedBy(writer, 1)
  const { coordinator } = partsOf(cluster, 1).serial
  const rounds = jest.spyOn(coordinator, 'round').mockResolvedValue('refused')
  if (!isSent) jest.spyOn(ConflictedKeys.prototype, 'has').mockReturnValueOnce(true)
  return cluster.run(async () => {
    for (const node of isSent ? [1, 2] : []) await prepare(node, Buffer.from(key))
    const outcome = writer.set(key, 100).then(
      () => 'ok',
      (error) => `${error.applied}: ${error.message}`,
    )
    await simulation.sleep(50)
    await other.ask('INCR', key)
    expect([await other.ask('SET', key, 1), await other.ask('INCR', key)]).toEqual(['OK', 2])
    await simulation.sleep(250)
    expect(rounds).toHaveBeenCalled()
    rounds.mockRestore()
    return outcome
  })
}

test('scenario: the leader does not get to run a set within an attempt: the set succeeds', async () => {
  expect(await setWhileRoundsLose(false)).toBe('ok')
})

testSeeds('scenario: a set stays in doubt for a whole attempt: it succeeds', 1, async () => {
  expect(await setWhileRoundsLose(true)).toBe('ok')
})

testSeeds('scenario: a set follows its own del, and its node stalls: it succeeds', 1, async () => {
  const client = await connect()
  let outcome = 'ok'
  // The client chooses the node, so each node stalls in turn until one has had the set.
  for (let turn = 0; turn < 9 && outcome === 'ok'; turn += 1) {
    await cluster.run(client.del('key'))
    cluster.pause(turn % 3)
    await cluster.run(client.set('key', turn)).catch(({ message }) => {
      outcome = message
    })
    cluster.resume(turn % 3)
    await cluster.advance(15_000)
  }
  expect(outcome).toBe('ok')
})
