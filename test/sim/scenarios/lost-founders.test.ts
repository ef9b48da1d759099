import { CassioClient } from '@cassiopeia/client'
import { KeyedRandom, type SimProcess, Simulation } from '@cassiopeia/env'
import { type Node, type NodeOptions, startNode } from '@cassiopeia/server'
import { seeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'

const SEEDS = seeds(byTier(1, 6))

interface Shape {
  readonly founders: number
  readonly joiners: number
  /** Whether the founders have the option `join` too. */
  readonly mayJoin: boolean
  readonly isLoopback: boolean
}

/** Nodes that always start with the same options, whatever has become of their disks. */
class Site {
  readonly simulation: Simulation
  readonly addresses: string[]
  readonly nodes: Node[] = []
  /** The ids of all clusters that a node has formed or joined. */
  readonly clusterIds = new Set<string>()
  private readonly machines: SimProcess[]

  constructor(
    seed: number,
    private readonly shape: Shape,
  ) {
    this.simulation = new Simulation({ seed })
    const hosts = Array.from({ length: shape.founders + shape.joiners }, (_, index) =>
      shape.isLoopback ? `127.0.0.${index + 1}` : `${index + 1}.invalid`,
    )
    this.addresses = hosts.map((host) => `${host}:9000`)
    this.machines = hosts.map((host, index) => this.simulation.process(`node-${index}`, { host }))
  }

  async start(index: number, more: Partial<NodeOptions> = {}): Promise<void> {
    const members = this.addresses.slice(0, this.shape.founders)
    // The seeds name only founders, so an emptied one learns of the others from their calls.
    const way = this.shape.mayJoin ? { members, join: members } : { members }
    const machine = this.machines[index]!
    const starting = startNode({
      ...(index < members.length ? way : { join: members }),
      listen: this.addresses[index]!,
      dataDirectory: '/data',
      partitionBits: 10,
      antiEntropy: false,
      ports: machine.alive ? machine.ports : machine.restart(),
      ...more,
    })
    const node = await this.simulation.run(starting)
    this.nodes[index] = node
    node.formed.then(({ clusterId }) => this.clusterIds.add(clusterId)).catch(() => {})
  }

  /** Founds the cluster, and gives the joiners their share of the data. */
  async grow(): Promise<CassioClient> {
    const { simulation, addresses, shape } = this
    for (const index of addresses.keys()) await this.start(index, { foundImmediately: true })
    await simulation.run(Promise.all(this.nodes.map(({ formed }) => formed)))
    await simulation.advance(1_000)
    const { ports } = simulation.process('client')
    const client = new CassioClient({ contactPoints: addresses, ports })
    await simulation.run(client.connect())
    await simulation.run(client.set('order', 'paid'))
    const add = addresses.slice(shape.founders)
    await simulation.run(client.members({ action: 'change', change: { add } }))
    await simulation.advance(500)
    return client
  }

  wipe(index: number): void {
    this.machines[index]!.kill()
    this.machines[index]!.disk.wipe()
  }

  machine(index: number): SimProcess {
    return this.machines[index]!
  }
}

/** All founders lose their disks, and come back at random times while the others run. */
async function clustersAfterLoss(seed: number): Promise<number> {
  const random = new KeyedRandom(seed, 'lost-founders')
  const founders = 1 + random.below(3)
  const shape = { founders, joiners: 1 + random.below(2), mayJoin: random.chance(0.3) }
  const site = new Site(seed, { ...shape, isLoopback: random.chance(0.5) })
  const { simulation } = site
  await simulation.run((await site.grow()).disconnect())
  for (let index = 0; index < founders; index += 1) site.wipe(index)
  await simulation.advance(random.between(0, 20_000))
  for (let index = 0; index < founders; index += 1) {
    await site.start(index)
    if (random.chance(0.3)) await simulation.advance(random.between(0, 500))
  }
  if (random.chance(0.3)) {
    for (let index = 0; index < founders; index += 1) site.machine(index).pause()
    await simulation.advance(15_000)
    for (let index = 0; index < founders; index += 1) site.machine(index).resume()
  }
  await simulation.advance(25_000)
  return site.clusterIds.size
}

const THREE_OF_FIVE = { founders: 3, joiners: 2, mayJoin: false, isLoopback: true }

describe('founders without their disks', () => {
  deepTest(
    `other members still run: there is never a second cluster (${SEEDS.length} seeds)`,
    async () => {
      for (const seed of SEEDS) {
        expect(`seed ${seed}: ${await clustersAfterLoss(seed)}`).toBe(`seed ${seed}: 1`)
      }
    },
    300_000,
  )

  deepTest(
    'a founder is contacted: it says why it waits, and founds a cluster once the others are gone',
    async () => {
      const site = new Site(1, THREE_OF_FIVE)
      const { simulation, nodes } = site
      await simulation.run((await site.grow()).disconnect())
      for (const index of [0, 1, 2]) site.wipe(index)
      await simulation.advance(2_000)
      for (const index of [0, 1, 2]) await site.start(index)
      await simulation.advance(30_000)
      expect(nodes[0]!.unreadiness('ONE')).toBe('the cluster has not formed yet')
      expect(nodes[0]!.notFormed().message).toMatch(
        /127.0.0.[45]:9000 belongs to a cluster .* --join/,
      )

      for (const index of [3, 4]) site.machine(index).kill()
      await simulation.advance(11_000)
      expect([site.clusterIds.size, nodes[0]!.unreadiness('QUORUM')]).toEqual([2, undefined])
    },
  )

  test('one has the option join: it joins, and is ready when it has replaced its former self', async () => {
    const site = new Site(1, { ...THREE_OF_FIVE, joiners: 1, mayJoin: true })
    const { simulation, nodes } = site
    const client = await site.grow()
    await simulation.runUntil(() => nodes.every(({ movement }) => movement === null), 60_000)
    const old = nodes[0]!.nodeId
    site.wipe(0)
    await site.start(0)
    await simulation.run(nodes[0]!.formed)
    await simulation.advance(3_000)
    expect(nodes[0]!.unreadiness('QUORUM')).toMatch('has to replace the former member')

    const replace = [{ old, by: nodes[0]!.nodeId }]
    const { epoch } = await simulation.run(
      client.members({ action: 'change', change: { replace } }),
    )
    await simulation.runUntil(() => nodes[0]!.epoch >= epoch, 5_000)
    expect(nodes[0]!.unreadiness('QUORUM')).toMatch('still being copied')
    await simulation.runUntil(() => nodes[0]!.unreadiness('QUORUM') === undefined, 60_000)
    expect([site.clusterIds.size, await simulation.run(client.get('order'))]).toEqual([1, 'paid'])
  })

  test.each([
    ['on loopback', { mayJoin: false, isLoopback: true }, 600],
    ['on several machines', { mayJoin: false, isLoopback: false }, 2_500],
    ['with the option join', { mayJoin: true, isLoopback: false }, 10_000],
  ])('a new cluster %s: forms after its wait', async (_, shape, waitMs) => {
    const site = new Site(1, { founders: 3, joiners: 0, ...shape })
    for (const index of [0, 1, 2]) await site.start(index)
    await site.simulation.advance(waitMs - 150)
    expect(site.clusterIds.size).toBe(0)
    await site.simulation.advance(500)
    expect(site.clusterIds.size).toBe(1)
    expect(site.nodes.map(({ epoch }) => epoch)).toEqual([1, 1, 1])
  })
})
