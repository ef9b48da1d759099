import type { KeyedRandom } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { insideOf } from '../../inside'
import { TLS_FAULTS } from './caller'
import { type Credential, count, DAY_MS } from './history'
import { type AccessWorld, pick } from './world'

export const FAULTS = [
  'isolate',
  'cut',
  'kill',
  'leader',
  'power',
  'unset',
  'jump',
  'handshakes',
  'member',
] as const

/** Longer than a node's own certificate is valid. */
const JUMP_MS = 100 * DAY_MS
/** A node notices within a second that its certificate is due, and then makes another. */
const RENEWAL_MS = 1_500
/** A change of users waits this long for a node that is cut off. */
const EDIT_MS = 2_000

/** Causes one fault after the other. Each has ended when the next begins. */
export class Nemesis {
  private readonly random: KeyedRandom
  private hasJoined = false

  constructor(
    private readonly world: AccessWorld,
    private readonly steady: readonly Credential[],
  ) {
    this.random = world.simulation.random('nemesis')
  }

  async run(untilMs: number): Promise<void> {
    const { world, random } = this
    while (world.nowMs < untilMs) {
      await world.simulation.sleep(random.below(2_000))
      const fault = pick(random, FAULTS)
      count(world.history, `fault ${fault}`)
      await this[fault](pick(random, world.running))
    }
  }

  /** Cuts a node off from the other nodes. Clients still reach it, and must be able to log in. */
  private async isolate(victim: number): Promise<void> {
    const { cluster, running } = this.world
    cluster.partition([[victim], running.filter((each) => each !== victim)])
    this.world.isolated = this.world.addressOf(victim)
    await this.world.simulation.sleep(EDIT_MS)
    await this.last()
    await this.logIn('cut-off-login', victim)
    this.world.isolated = undefined
    cluster.heal()
  }

  /** Cuts a node off from everything, in one direction or in both. */
  private async cut(victim: number): Promise<void> {
    const { cluster, simulation } = this.world
    const direction = pick(this.random, ['both', 'one-way'] as const)
    for (const other of simulation.processes) {
      if (other !== cluster.machine(victim))
        simulation.cut(other, cluster.machine(victim), direction)
    }
    await this.last()
    cluster.heal()
  }

  private kill(victim: number): Promise<void> {
    return this.crash([victim], 'kill')
  }

  /** Kills the Raft leader, or cuts it off, so that changes meet an election. */
  private leader(fallback: number): Promise<void> {
    const { cluster, running } = this.world
    const leads = (index: number) =>
      insideOf(cluster.node(index)).membership.changes.authority.isLeader
    return this[pick(this.random, ['kill', 'isolate'] as const)](running.find(leads) ?? fallback)
  }

  private power(victim: number): Promise<void> {
    return this.crash(this.oneOrAll(victim), 'powerCut')
  }

  /** Nodes start in 1970, and their clocks are set later. */
  private async unset(victim: number): Promise<void> {
    const { cluster, simulation, wallMs } = this.world
    const victims = this.oneOrAll(victim)
    const starts = this.crash(victims, 'kill', 0, (each) => cluster.skewClock(each, -wallMs))
    await this.last()
    for (const each of victims) cluster.skewClock(each, wallMs)
    await starts
    await simulation.sleep(RENEWAL_MS)
    for (const each of victims) await this.logIn('certificate', each, this.steady[0])
  }

  /** All machines sleep until the certificates of the nodes have expired. */
  private async jump(victim: number): Promise<void> {
    const { simulation, history, nowMs } = this.world
    for (const process of simulation.processes) process.skewClock(JUMP_MS)
    history.jumps.push({ atMs: nowMs, byMs: JUMP_MS })
    await simulation.sleep(RENEWAL_MS)
    await this.logIn('certificate', victim, this.steady[0])
  }

  /** Disturbs the handshakes of a node with its peers, and leaves one at its port unfinished. */
  private async handshakes(victim: number): Promise<void> {
    const { cluster, simulation, running } = this.world
    const machine = cluster.machine(victim)
    const { network } = cluster.clientPorts('stalled')
    simulation.setTlsFault('stalled', 'half-handshake')
    const tls = { context: network.tls!.context({}) }
    network.dial(parseAddress(this.world.addressOf(victim)), { onData() {}, onClose() {} }, tls)
    simulation.setTlsFault(machine, pick(this.random, TLS_FAULTS))
    for (const other of running) simulation.resetConnections(machine, cluster.machine(other))
    await this.last()
    simulation.setTlsFault(machine, undefined)
  }

  /** A node joins, or one leaves. */
  private async member(victim: number): Promise<void> {
    const { cluster, running, history } = this.world
    if (running.length > 3) {
      await cluster.drain(victim)
      this.world.noteDown(victim)
    } else if (!this.hasJoined) {
      this.hasJoined = true
      // The cluster creates the machine at once, with a clock that has missed the jumps.
      const adding = cluster.add()
      for (const { byMs } of history.jumps)
        cluster.skewClock(cluster.contactPoints.length - 1, byMs)
      await this.logIn('new-member-login', await adding, this.steady[0])
    }
  }

  private async crash(
    victims: readonly number[],
    how: 'kill' | 'powerCut',
    downMs = this.random.below(3_000),
    whileDown?: (victim: number) => void,
  ): Promise<void> {
    const { cluster, simulation } = this.world
    for (const victim of victims) {
      cluster[how](victim)
      this.world.noteDown(victim)
      whileDown?.(victim)
    }
    await simulation.sleep(downMs)
    await Promise.all(victims.map((victim) => cluster.restart(victim)))
  }

  private async logIn(rule: string, node: number, credential = pick(this.random, this.steady)) {
    const { world } = this
    const pinned = world.addressOf(node)
    const client = world.client({ machine: 'probe', credential, beginMs: world.nowMs, pinned })
    const call = client.connect().then(() => client.access.whoami())
    await world.demand(rule, `a login by ${credential.kind} at ${pinned}`, call)
    await client.disconnect()
  }

  private oneOrAll(victim: number): number[] {
    return this.random.chance(0.3) ? this.world.running : [victim]
  }

  private last(): Promise<void> {
    return this.world.simulation.sleep(500 + this.random.below(6_000))
  }
}
