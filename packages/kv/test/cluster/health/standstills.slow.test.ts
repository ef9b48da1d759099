import { CassioClient } from '@cassiopeia/client'
import type { ProblemKind } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'

const KEYS = Array.from({ length: 200 }, (_, i) => `k${i}`)

let cluster: Awaited<ReturnType<typeof start>>
let client: CassioClient

function start(nodes: number) {
  const node = { partitionBits: 10, memtableBytes: 65_536, antiEntropy: false }
  return startCluster({ simulated: true, seed: 1, nodes, node })
}

async function connect(nodes = 3): Promise<void> {
  cluster = await start(nodes)
  client = new CassioClient({ contactPoints: cluster.contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.advance(3_000)
}

const authority = (node: number) => insideOf(cluster.node(node)).membership.changes.authority
const storeOf = (node: number) => insideOf(cluster.node(node)).store
const restart = (node: number, options = {}) => cluster.run(cluster.restart(node, options))
const changeMap = () => cluster.run(client.keyspaces.create('later', { timeoutMs: 20_000 }))

async function problemsOf(node: number, kind?: ProblemKind) {
  const { problems = [] } = await cluster.run(client.status(cluster.node(node).address))
  return problems.filter((problem) => kind === undefined || problem.kind === kind)
}

async function fill(): Promise<void> {
  const set = (key: string) => client.set(key, 'x'.repeat(500), { consistency: 'ALL' })
  await cluster.run(Promise.all(KEYS.map(set)))
  await cluster.advance(3_000)
}

async function loseReplicas(node: number): Promise<void> {
  await cluster.run(cluster.node(node).close())
  cluster.machine(node).disk.unlink('/data/promises')
  await restart(node)
}

/** Has the node's store find a damaged block. */
async function damageBlock(node: number): Promise<void> {
  await cluster.run(cluster.node(node).close())
  const { disk } = cluster.machine(node)
  disk.flipBit(disk.paths().findLast((path) => path.endsWith('.table'))!, 8 * 9_000)
  await restart(node)
  await cluster.run(storeOf(node).verify())
}

afterEach(async () => {
  await cluster.run(client.disconnect())
  await cluster.close()
})

test('no leader: the leader dies: another is elected, and none reports a lack', async () => {
  await connect(4)
  const leader = [0, 1, 2, 3].find((node) => authority(node).isLeader)!
  cluster.kill(leader)
  for (let step = 0; step < 10; step += 1) {
    await cluster.advance(5_000)
    expect(await problemsOf((leader + 1) % 4, 'no-leader')).toEqual([])
  }
})

test('no leader: most voters are down: it is reported until they are started', async () => {
  await connect(4)
  const down = [0, 1, 2, 3].filter((node) => authority(node).voters.length > 0).slice(1)
  const addresses = down.map((node) => cluster.node(node).address)
  const rest = [0, 1, 2, 3].filter((node) => !down.includes(node))
  for (const node of down) cluster.kill(node)
  await cluster.advance(20_000)
  expect(await problemsOf(rest[0]!, 'no-leader')).toEqual([])
  await cluster.advance(25_000)
  for (const node of rest) {
    const found = await problemsOf(node, 'no-leader')
    expect(found).toMatchObject([{ node: '', message: expect.stringContaining('2 of 3 voters') }])
    for (const address of addresses) expect(found[0]!.advice).toContain(address)
  }
  for (const node of down) await restart(node)
  await cluster.advance(10_000)
  expect(await problemsOf(rest[0]!)).toEqual([])
  await changeMap()
})

test('no leader: most voters are lost: the advised --recover ends it', async () => {
  await connect()
  for (const node of [1, 2]) cluster.kill(node)
  await cluster.advance(45_000)
  const { advice } = (await problemsOf(0, 'no-leader'))[0]!
  await restart(0, { recover: Number(/--recover (\d+)/.exec(advice)![1]) })
  await cluster.advance(60_000)
  expect(await problemsOf(0, 'no-leader')).toEqual([])
  expect(authority(0).isLeader).toBe(true)
})

test('no leader: the leader never catches up: all nodes report it', async () => {
  await connect()
  const leader = [0, 1, 2].find((node) => authority(node).isLeader)!
  const stuck = authority(leader)
  Object.defineProperty(stuck, 'map', { value: { ...stuck.map, epoch: 0 } })
  await cluster.advance(40_000)
  for (const node of [0, 1, 2]) {
    const advice = expect.stringContaining(`--recover ${cluster.node(node).epoch}`)
    expect(await problemsOf(node, 'no-leader')).toMatchObject([{ node: '', advice }])
  }
})

test('compaction: it keeps failing: other nodes report it until the cause is gone', async () => {
  await connect()
  const { compactor } = storeOf(0) as unknown as { compactor: { merge(): never } }
  const merge = jest.spyOn(compactor, 'merge').mockImplementation(() => {
    throw new Error('EMFILE: too many open files')
  })
  for (let round = 0; round < 10 && merge.mock.calls.length === 0; round += 1) await fill()
  expect(await problemsOf(1)).toEqual([])
  await cluster.advance(35_000)
  const { address: node } = cluster.node(0)
  const message = expect.stringContaining('EMFILE')
  expect(await problemsOf(1)).toMatchObject([{ kind: 'compaction-failing', node, message }])
  merge.mockRestore()
  await cluster.advance(5_000)
  expect(await problemsOf(1)).toEqual([])
})

test('rebuild: another replica is down: it is reported until that node is started', async () => {
  await connect()
  await fill()
  const { address } = cluster.node(2)
  cluster.kill(2)
  await loseReplicas(0)
  await cluster.advance(240_000)
  expect(await problemsOf(1, 'rebuild-stalled')).toEqual([])
  await cluster.advance(90_000)
  const [node, advice] = [cluster.node(0).address, expect.stringContaining(`again: ${address}.`)]
  expect(await problemsOf(1, 'rebuild-stalled')).toMatchObject([{ node, advice }])
  await restart(2)
  await cluster.advance(60_000)
  expect(await problemsOf(1)).toEqual([])
})

type Stall = [situation: string, nodes: number, damage: () => Promise<void>]

deepTest.each<Stall>([
  ['two nodes have lost their replicas', 3, () => loseReplicas(0).then(() => loseReplicas(1))],
  ['another replica has a damaged block', 3, () => damageBlock(1).then(() => loseReplicas(0))],
])('rebuild: %s: following the advice ends the problem', async (_, nodes, damage) => {
  await connect(nodes)
  await fill()
  await fill()
  await damage()
  // Moves that cannot end are begun for three minutes, and each counts as progress.
  await cluster.advance(500_000)
  const stalled = await problemsOf(0, 'rebuild-stalled')
  expect(stalled).not.toEqual([])
  for (const { node: address, advice } of stalled) {
    const node = cluster.contactPoints.indexOf(address)
    cluster.machine(node).disk.put(/touch (\S+),/.exec(advice)![1]!, Buffer.alloc(0))
    await cluster.run(cluster.node(node).close())
    await restart(node)
  }
  await cluster.advance(10_000)
  await cluster.run(client.repair({ full: true }))
  await cluster.advance(400_000)
  expect(await problemsOf(0)).toEqual([])
  await changeMap()
})
