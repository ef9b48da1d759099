import { CassioClient } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../seed'
import { byTier, deepOnly } from '../../tiers'

let cluster: SimulatedCluster
let clients: CassioClient[]

beforeEach(async () => {
  cluster = await startCluster({ simulated: true, seed: chooseSeed(), node: { partitionBits: 10 } })
  clients = []
})

afterEach(async () => {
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

test.each([[4, 1, 4], ...deepOnly([20, 0, 1], [2, 0, 100], [8, 4, 0])])(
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
  const key = Array.from({ length: 99 }, (_, i) => `lock${i}`).find(
    (each) => first.where(each).replicas[0]!.address === cluster.contactPoints[1],
  )!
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
