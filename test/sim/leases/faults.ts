import type { ClientOptions } from '@cassiopeia/client'
import type { KeyedRandom, SimProcess } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { leaderOf } from '../../../packages/server/test/services/leases/support'
import type { Fault } from './history'

/** A program as faults see it. The world of coordination has other programs than this one. */
export interface Victim {
  readonly index: number
  readonly process: SimProcess
  readonly place?: Pick<ClientOptions, 'datacenter'>
  isHasty?: boolean
  kill(): void
  restart(): void
  stop(): void
  resume(): void
}

export interface Stage {
  readonly cluster: SimulatedCluster
  readonly programs: readonly Victim[]
  readonly random: KeyedRandom
  /** The home of the leases, if there are datacenters. */
  readonly home: readonly string[]
}

/** A fault that has begun. */
export interface Harm {
  readonly reach: Fault['reach']
  end(): unknown
}

type NodeHarm = (stage: Stage, victims: readonly number[]) => Harm['end']

const HOUR_MS = 3_600_000

const OF_NODES = {
  kill: ({ cluster, random }, victims) => {
    for (const each of victims) cluster[random.chance(0.5) ? 'kill' : 'powerCut'](each)
    return () => Promise.all(victims.map((each) => cluster.restart(each)))
  },
  pause: ({ cluster }, victims) => {
    for (const each of victims) cluster.pause(each)
    return () => victims.map((each) => cluster.resume(each))
  },
  // Programs still reach every node.
  cut: ({ cluster }, victims) => {
    const others = nodesOf(cluster).filter((each) => !victims.includes(each))
    cluster.partition([...victims.map((each) => [each]), others])
    return () => cluster.heal()
  },
  fill: ({ cluster }, victims) => {
    const disks = victims.map((each) => cluster.machine(each).disk)
    for (const disk of disks) disk.faults.quotaBytes = 0
    return () => disks.map((disk) => disk.faults.clear())
  },
  jump: ({ cluster, random }, victims) => {
    const ms = (random.chance(0.5) ? HOUR_MS : 3_000) * (random.chance(0.5) ? 1 : -1)
    for (const each of victims) cluster.skewClock(each, ms)
    return () => victims.map((each) => cluster.skewClock(each, -ms))
  },
} satisfies Record<string, NodeHarm>

/** Half of the time the first victim is the leading keeper's node. */
function ofNodes(harm: NodeHarm, count: number): (stage: Stage) => Harm {
  return (stage) => {
    const { cluster, random } = stage
    const nodes = nodesOf(cluster)
    const first = random.chance(0.5) ? Math.max(0, leaderOf(cluster)) : random.below(nodes.length)
    const victims = nodes.slice(0, count).map((i) => (first + i) % nodes.length)
    return { reach: count === 1 ? 'minor' : 'outage', end: harm(stage, victims) }
  }
}

function ofProgram(harm: (program: Victim, stage: Stage) => Harm['end']): (stage: Stage) => Harm {
  return (stage) => {
    const program = stage.programs[stage.random.below(stage.programs.length)]!
    return { reach: program.index, end: harm(program, stage) }
  }
}

export const FAULTS = {
  'kill a node': ofNodes(OF_NODES.kill, 1),
  'pause a node': ofNodes(OF_NODES.pause, 1),
  'cut a node off': ofNodes(OF_NODES.cut, 1),
  'fill a disk': ofNodes(OF_NODES.fill, 1),
  "move a node's clock": ofNodes(OF_NODES.jump, 1),
  'kill two nodes': ofNodes(OF_NODES.kill, 2),
  'pause two nodes': ofNodes(OF_NODES.pause, 2),
  'cut two nodes off': ofNodes(OF_NODES.cut, 2),
  'fill two disks': ofNodes(OF_NODES.fill, 2),
  'kill all nodes': ofNodes(OF_NODES.kill, Number.POSITIVE_INFINITY),
  'pause all nodes': ofNodes(OF_NODES.pause, Number.POSITIVE_INFINITY),
  'pause everything, and resume the nodes first': (stage) => {
    const { cluster, programs } = stage
    const resumeNodes = OF_NODES.pause(stage, nodesOf(cluster))
    for (const program of programs) program.stop()
    const end = async () => {
      resumeNodes()
      await cluster.simulation.sleep(1_500)
      for (const program of programs) program.resume()
    }
    return { reach: 'outage', end }
  },
  'kill a program': ofProgram((program) => {
    program.kill()
    return () => program.restart()
  }),
  'pause a program': ofProgram((program) => {
    program.stop()
    return () => program.resume()
  }),
  'cut a program off': ofProgram(({ process }, { cluster }) => {
    cluster.partition([[process.name], nodesOf(cluster)])
    return () => cluster.heal()
  }),
  'cut a datacenter off': ({ cluster, programs, random, home }) => {
    cluster.cutDatacenter('west', (['both', 'in', 'out'] as const)[random.below(3)])
    const outside = programs.filter(({ place }) => !home.includes(place!.datacenter!))
    // Neither half of a home with two datacenters has a majority.
    const reach = home.length > 1 ? 'outage' : outside.map(({ index }) => index)
    return { reach, end: () => cluster.heal() }
  },
  'release during a write': ofProgram((program) => {
    program.isHasty = true
    return () => {}
  }),
  // It must have no effect at all, so it excuses nothing.
  "move a program's clock": ({ programs, random }) => {
    programs[random.below(programs.length)]!.process.skewClock(
      random.chance(0.5) ? HOUR_MS : -HOUR_MS,
    )
    return { reach: -1, end: () => {} }
  },
} satisfies Record<string, (stage: Stage) => Harm>

export type FaultName = keyof typeof FAULTS

/** Begins a fault, and ends it after `lastsMs`. Then all nodes run again. */
export async function inflict(
  stage: Stage,
  what: string,
  begin: (stage: Stage) => Harm,
  lastsMs: number,
): Promise<Fault> {
  const { cluster } = stage
  const fromMs = cluster.simulation.nowMs
  const { reach, end } = begin(stage)
  await cluster.simulation.sleep(lastsMs)
  await end()
  // A node may have stopped by itself.
  const stopped = nodesOf(cluster).filter((index) => !cluster.isRunning(index))
  await Promise.all(stopped.map((index) => cluster.restart(index)))
  return { what, reach, fromMs, toMs: cluster.simulation.nowMs }
}

function nodesOf(cluster: SimulatedCluster): number[] {
  return cluster.contactPoints.map((_, index) => index)
}
