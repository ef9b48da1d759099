import { type CqlEvent, loadClient } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { type TableWorld, withTables } from './cluster'

/** A driver at the first node, whose name server a test controls. Nodes count from 1 here. */
class ControlConnection {
  /** The last byte of a node's IP address, if it is not the node's number. 0 does not resolve. */
  readonly ips = new Map<number, number>()
  readonly events: string[] = []
  delayMs = 0

  constructor(private readonly world: TableWorld) {
    const { network, timers } = world.cluster.machine(0).ports
    network.resolve = async (host) => {
      if (this.delayMs > 0) await sleep(timers, this.delayMs)
      const number = Number.parseInt(host, 10)
      const last = this.ips.get(number) ?? number
      return last === 0 ? [] : [`192.0.2.${last}`]
    }
  }

  async register(): Promise<void> {
    const onEvent = (event: CqlEvent) =>
      this.events.push(`${event.change} ${'ip' in event && event.ip[3]}`)
    const connection = await this.world.connect(0, { onEvent })
    await this.world.cluster.run(connection.register(['STATUS_CHANGE', 'TOPOLOGY_CHANGE']))
  }

  /** Returns the last bytes of the peers' addresses. */
  async peers(): Promise<string[]> {
    const connection = await this.world.connect(0)
    const result = await this.world.cluster.run(connection.query('SELECT * FROM system.peers_v2'))
    const rows = loadClient().objectsOf(result)
    return rows.map(({ peer }) => String(peer).split('.')[3]!).sort()
  }
}

describe('CQL events, members with host names', () => {
  test('CQL events: a driver registers before it reads the peers: it hears of a dead node', () =>
    withTables({}, async (world, cluster) => {
      const driver = new ControlConnection(world)
      await driver.register()
      await driver.peers()
      cluster.kill(2)
      await cluster.advance(3_000)
      expect(driver.events).toEqual(['DOWN 3'])
    }))

  test('CQL events: the name server learns a new address late: the driver is told then', () =>
    withTables({}, async (world, cluster) => {
      const driver = new ControlConnection(world)
      await driver.peers()
      await driver.register()
      cluster.kill(2)
      await cluster.advance(2_000)
      await cluster.run(cluster.restart(2))
      await cluster.advance(2_000)
      driver.ips.set(3, 33)
      await cluster.advance(4_000)
      expect(driver.events).toEqual(['DOWN 3', 'UP 3', 'REMOVED_NODE 3', 'NEW_NODE 33', 'UP 33'])
    }))

  test('CQL events: a node gets the address of a stopped one: it is listed once, and stays', () =>
    withTables({}, async (world, cluster) => {
      const driver = new ControlConnection(world)
      await driver.peers()
      await driver.register()
      for (const index of [1, 2]) cluster.kill(index)
      await cluster.advance(3_000)
      driver.ips.set(2, 3).set(3, 0)
      await cluster.advance(2_000)
      await cluster.run(cluster.restart(1))
      await cluster.advance(3_000)
      const peers = await driver.peers()
      expect(driver.events.splice(0).at(-1)).toBe('UP 3')
      driver.ips.set(3, 33)
      await cluster.advance(2_000)
      await cluster.run(cluster.restart(2))
      await cluster.advance(3_000)
      expect([peers, driver.events]).toEqual([['3'], ['NEW_NODE 33', 'UP 33']])
    }))

  test('CQL peers: the name server hangs: it delays only the first query', () =>
    withTables({}, async (world, cluster) => {
      const driver = new ControlConnection(world)
      await driver.peers()
      await cluster.advance(3_000)
      driver.delayMs = 10_000
      const startMs = cluster.node(0).nowMs()
      for (let i = 0; i < 5; i += 1) expect(await driver.peers()).toEqual(['2', '3'])
      expect(cluster.node(0).nowMs() - startMs).toBeLessThan(1_500)
    }))
})
