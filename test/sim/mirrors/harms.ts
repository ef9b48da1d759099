import { type KeyedRandom, sleep, type Timers } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { cutLink, type Sites } from '../follower-sites'
import type { Ledger } from './ledger'
import type { Follower } from './mirror-world'

interface World {
  readonly cluster: SimulatedCluster
  readonly followers: readonly Follower[]
  readonly relays: readonly string[]
  readonly ledger: Ledger
  readonly random: KeyedRandom
  readonly timers: Timers
  readonly sites: Sites | undefined
  startRelay(name: string): Promise<void>
}

const HOUR_MS = 3_600_000

/** The faults of a world. Each begins, lasts a while, and is undone. */
export class Harms {
  readonly done: string[] = []
  private hasChangedMembers = false

  constructor(private readonly world: World) {}

  async next(): Promise<void> {
    const { cluster, random, timers, sites } = this.world
    const harms = Object.entries(this.harms)
    const cut = () => cutLink(cluster, random, (ms) => sleep(timers, ms))
    const [name, harm] =
      sites && random.chance(0.35) ? ['the link is cut', cut] : harms[random.below(harms.length)]!
    this.done.push(`${Math.round(cluster.simulation.nowMs)} ${name}`)
    await harm()
    await sleep(timers, random.below(4_000))
  }

  private readonly harms: Readonly<Record<string, () => Promise<void>>> = {
    'a node is killed': () => this.restart(this.some(1), this.last()),
    'all nodes lose power': async () => {
      const nodes = this.some(Infinity)
      for (const node of nodes) this.world.cluster.powerCut(node)
      await this.restart(nodes, this.last())
    },
    'nodes are cut off': async () => {
      const { cluster, random } = this.world
      const nodes = this.some(Infinity)
      const count = 1 + random.below(2)
      cluster.partition([nodes.slice(0, count), nodes.slice(count)])
      await this.last(14_000)
      cluster.heal()
    },
    // Each follower's node is among them, and goes on serving it while the others take writes.
    'each node is cut off in turn': async () => {
      const { cluster, timers } = this.world
      const nodes = this.some(Infinity)
      for (const node of nodes) {
        cluster.partition([[node], nodes.filter((each) => each !== node)])
        await sleep(timers, 4_000)
        cluster.heal()
        await sleep(timers, 2_000)
      }
    },
    'a node stands still': async () => {
      const [node] = this.some(1)
      this.world.cluster.pause(node!)
      await this.last()
      this.world.cluster.resume(node!)
    },
    'hosts miss changes, and all nodes restart': async () => {
      const { cluster, followers, relays } = this.world
      const hosts = [...followers.map(({ name }) => name), ...relays]
      cluster.partition([hosts, this.some(Infinity)])
      await this.last()
      await this.restart(this.some(Infinity), Promise.resolve())
      cluster.heal()
    },
    'a host stands still': async () => {
      const { machine } = this.follower()
      machine.pause()
      await this.last(30_000)
      machine.resume()
    },
    'the host with the file loses power': async () => {
      const follower = this.follower('saved')
      follower.machine.powerCut()
      await this.last()
      follower.machine.restart()
      follower.start()
    },
    'a relay is killed': async () => {
      const { cluster, relays, random, startRelay } = this.world
      const name = relays[random.below(relays.length)]!
      const machine = cluster.simulation.processes.find((each) => each.name === name)!
      machine.kill()
      await this.last()
      machine.restart()
      await startRelay(name)
    },
    'the clocks of hosts jump': async () => {
      const { followers, random } = this.world
      // The age of a file rests on its host's clock.
      for (const { machine, name } of followers) {
        if (name !== 'saved') machine.skewClock(random.chance(0.5) ? HOUR_MS : -HOUR_MS)
      }
    },
    'the clock of a node jumps': async () => {
      const { cluster, random, ledger } = this.world
      const [node] = this.some(1)
      const ms = random.chance(0.5) ? HOUR_MS : -HOUR_MS
      ledger.areClocksRight = false
      cluster.skewClock(node!, ms)
      await this.last()
      cluster.skewClock(node!, -ms)
    },
    'disks are full': async () => {
      const { cluster } = this.world
      const disks = [cluster.machine(this.some(1)[0]!).disk, this.follower('saved').machine.disk]
      for (const disk of disks) disk.faults.quotaBytes = disk.usedBytes + 1_000
      await this.last()
      for (const disk of disks) disk.faults.clear()
    },
    'readers are slow': async () => {
      const { cluster, followers, random } = this.world
      for (const each of followers)
        each.stallUntilMs = cluster.simulation.nowMs + random.below(15_000)
    },
    'the members change': async () => {
      const { cluster, random, sites } = this.world
      if (this.hasChangedMembers || sites?.movesHome) return
      this.hasChangedMembers = true
      if (sites) return void (await cluster.add({ datacenter: 'west' }))
      const nodes = this.some(Infinity)
      if (nodes.length > 3 && random.chance(0.5)) await cluster.drain(nodes[0]!)
      else await cluster.add()
    },
  }

  private last(msMax = 8_000): Promise<void> {
    return sleep(this.world.timers, 300 + this.world.random.below(msMax))
  }

  private async restart(nodes: readonly number[], pause: Promise<void>): Promise<void> {
    const { cluster } = this.world
    for (const node of nodes) cluster.kill(node)
    await pause
    await Promise.all(nodes.map((node) => cluster.restart(node)))
  }

  /** Draws running nodes. */
  private some(count: number): number[] {
    const { cluster, random } = this.world
    const running = [...cluster.contactPoints.keys()].filter((node) => cluster.isRunning(node))
    const first = random.below(running.length)
    return [...running.slice(first), ...running.slice(0, first)].slice(0, count)
  }

  private follower(name?: string): Follower {
    const { followers, random } = this.world
    return (
      followers.find((each) => each.name === name) ?? followers[random.below(followers.length)]!
    )
  }
}
