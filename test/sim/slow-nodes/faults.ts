import type { KeyedRandom, SimProcess } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'

/** Harms a node. @returns a function that ends the fault. */
export type Fault = (cluster: SimulatedCluster, node: number, random: KeyedRandom) => () => void

/** Draws evenly on a logarithmic scale. */
const spread = (random: KeyedRandom, min: number, max: number) =>
  Math.exp(random.between(Math.log(min), Math.log(max)))

/** The other machines. In half of the cases, only the links to other nodes are harmed. */
function othersOf(cluster: SimulatedCluster, node: number, random: KeyedRandom): SimProcess[] {
  const withClients = random.chance(0.5)
  return cluster.simulation.processes.filter(
    (each) => each !== cluster.machine(node) && (withClients || each.name.startsWith('node-')),
  )
}

function slowDisk(min: number, max: number): Fault {
  return (cluster, node, random) => {
    const { faults } = cluster.machine(node).disk
    faults.slowFactor = spread(random, min, max)
    return () => faults.clear()
  }
}

/** Turns a fault on and off, each for 50 ms to 1.5 s. */
function inTurns(fault: Fault): Fault {
  return (cluster, node, random) => {
    const { simulation } = cluster
    const meanMs = spread(random, 100, 1_000)
    let end: (() => void) | undefined
    let isOver = false
    const turn = () => {
      if (isOver) return
      end = end === undefined ? fault(cluster, node, random) : void end()
      simulation.at(simulation.nowMs + meanMs * random.between(0.5, 1.5), turn)
    }
    turn()
    return () => {
      isOver = true
      end?.()
    }
  }
}

function cut(direction: 'both' | 'one-way'): Fault {
  return (cluster, node, random) => {
    const { simulation } = cluster
    const machine = cluster.machine(node)
    const others = othersOf(cluster, node, random)
    const isInbound = random.chance(0.5)
    for (const other of others) {
      if (isInbound) simulation.cut(other, machine, direction)
      else simulation.cut(machine, other, direction)
    }
    return () => {
      for (const other of others) simulation.heal(machine, other)
    }
  }
}

const resets: Fault = (cluster, node) => {
  const { simulation } = cluster
  for (const other of simulation.processes)
    simulation.resetConnections(cluster.machine(node), other)
  return () => {}
}

const pause: Fault = (cluster, node) => {
  cluster.pause(node)
  return () => cluster.resume(node)
}

export const FAULTS = {
  delay: (cluster, node, random) => {
    const others = othersOf(cluster, node, random)
    const delay = (ms: number) => {
      for (const other of others) cluster.simulation.setDistance(cluster.machine(node), other, ms)
    }
    delay(spread(random, 2, 200))
    return () => delay(0)
  },
  'starved processor': (cluster, node, random) => {
    cluster.slowDown(node, spread(random, 100, 3_000))
    return () => cluster.slowDown(node, 0)
  },
  'slow disk': slowDisk(20, 400),
  'stalling disk': slowDisk(2_000, 8_000),
  'full disk': (cluster, node) => {
    const { disk } = cluster.machine(node)
    disk.faults.quotaBytes = disk.usedBytes
    return () => disk.faults.clear()
  },
  'one-way loss': cut('one-way'),
  'flapping link': inTurns(cut('both')),
  'breaking connections': inTurns(resets),
  'short pauses': inTurns(pause),
  pause,
} satisfies Record<string, Fault>

export type FaultName = keyof typeof FAULTS

/** The faults that come and go. Each time, they can catch the calls that are under way. */
export const RECURRING: readonly FaultName[] = [
  'flapping link',
  'breaking connections',
  'short pauses',
]
