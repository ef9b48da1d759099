import type { SimProcess } from '@cassiopeia/env'
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import {
  type Node,
  type NodeOptions,
  type SimulatedCluster,
  startCluster,
  startNode,
} from '@cassiopeia/server'
import { LaneCluster } from '../../../packages/kv/test/lanes/lane-cluster'
import { SimulatedCluster as Source } from '../../../packages/server/src/testing/simulated-cluster'
import { datacentersOfNodes, type PlannedSites } from '../datacenters/layout'
import type { Plan } from '../plan'

/**
 * With lower values, some transactions cannot end within their 5 s even when nothing else runs, in
 * a home whose datacenters are 130 ms apart. Each window of locks takes two round trips, and the
 * bank has up to 120 accounts. A read that locks first takes up to 3 s, and runs twice if the
 * leader declines its answer as too large. A replica that takes a promise for abandoned within one
 * round trip overtakes every round from outside the home. A read may wait for a stream, of which
 * each page takes a round trip. So does each page of a scan, and a SELECT has time for only 19.
 */
const LONG_LINK_MINIMUMS = {
  'replica.page-bytes': 16_384,
  'coordinator.scan-page-bytes': 16_384,
  'repair.stream-bytes': 4_096,
  'transactions.lock-window': 64,
  'transactions.hasty-attempts': 1,
  'paxos.promise-age-ms': 600,
}

/** As far as the rig looks into a cluster, to start nodes otherwise than it does. */
interface ClusterInside {
  readonly options: Partial<NodeOptions>
  readonly machines: SimProcess[]
  readonly contactPoints: string[]
  readonly nodes: (Node | undefined)[]
  readonly sites: { place(index: number, changes: Partial<NodeOptions>): Partial<NodeOptions> }
  readonly longLinks: { place(process: string, datacenter: string): void }
  newMachine(index: number): SimProcess
}

/** Starts the cluster of a run. */
export function startFounders(plan: Plan): Promise<SimulatedCluster> {
  const { nodes, seed, sites } = plan
  const node = plan.mood === 'members' || sites ? foundingOptions(plan) : plan.node
  const tuning = tuningOf(plan)
  if (sites === undefined) return startCluster({ simulated: true, nodes, seed, node, tuning })
  // `startCluster` would copy the options, and give all nodes the same rack.
  const layout = { options: node, datacenters: datacentersOfNodes(sites).slice(0, nodes) }
  const started = Source.startIn(layout, { seed, tuning, virtualTimers: true }, sites.latencyMs)
  return started as unknown as Promise<SimulatedCluster>
}

/** Starts the cluster of a run with lanes. */
export function startMachines(plan: Plan): Promise<LaneCluster> {
  const { seed, node, racks = 1, lanes } = plan
  const optionsOf = (machine: number) => ({ rack: rackOf(machine, racks) })
  const options = { cores: lanes!.cores, seed, node, tuning: tuningOf(plan), optionsOf }
  return LaneCluster.found(options)
}

function tuningOf({ sites, thresholds, isTuned }: Plan) {
  const drawn = { drawnAtLeast: sites ? LONG_LINK_MINIMUMS : {}, except: thresholds ?? {} }
  return isTuned === true ? drawn : thresholds
}

/** Options that founders are started with where a plan has racks: each of them asks once, in order. */
function foundingOptions(plan: Plan): Partial<NodeOptions> {
  const { node, nodes, racks = 1, earlierFounder, sites } = plan
  let asked = 0
  let started = 0
  return {
    ...node,
    ...(sites && layoutOptions(sites)),
    // Every later start has the latest level.
    get featureLevelMax() {
      started += 1
      return started - 1 === earlierFounder ? FEATURE_LEVEL_MIN : FEATURE_LEVEL_MAX
    },
    get rack() {
      const rack = rackOf(asked % nodes, racks)
      asked += 1
      return rack
    },
  }
}

function layoutOptions({ layout: { factors, home }, hasNoScheme }: PlannedSites) {
  if (hasNoScheme) return { replicationFactor: factors[home[0]!]! }
  const replicas = Object.entries(factors).map((entry) => entry.join('='))
  // A layout in which all datacenters decide is left to the default.
  return { replicas: replicas.join(), ...(home.length < replicas.length && { home: home.join() }) }
}

function rackOf(index: number, racks: number): string {
  return `rack-${index % racks}`
}

/** Machines for newcomers, and how nodes are started on them. */
export class Machines {
  /** What nodes that join were told of when they were first started, by index. */
  private readonly seeds = new Map<number, readonly string[]>()
  private readonly rejoining = new Set<number>()
  private readonly inside: ClusterInside

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly racks: number,
  ) {
    this.inside = cluster as unknown as ClusterInside
  }

  /** @returns the index of a node to be, which will ask `seeds`. */
  add(seeds: readonly string[], datacenter?: string): number {
    const { machines, contactPoints } = this.inside
    const index = machines.length
    const machine = this.inside.newMachine(index)
    machine.disk.followsWindows = machines[0]!.disk.followsWindows
    machines.push(machine)
    contactPoints.push(`${machine.host}:9000`)
    this.seeds.set(index, seeds)
    if (datacenter !== undefined) {
      this.inside.sites.place(index, { datacenter })
      this.inside.longLinks.place(machine.name, datacenter)
    }
    return index
  }

  /** Makes a former founder join from now on. @param rejoins It erases its data by itself. */
  joinAgain(index: number, seeds: readonly string[], rejoins = false): void {
    if (rejoins) this.rejoining.add(index)
    this.seeds.set(index, seeds)
  }

  /** Starts a node over its disk, killing it if it runs; resolves when it is a member that serves. */
  async restart(index: number, changes: Partial<NodeOptions> = {}): Promise<void> {
    const { cluster, inside } = this
    const rack = rackOf(index, this.racks)
    const seeds = this.seeds.get(index)
    if (seeds === undefined) return cluster.restart(index, { rack })
    cluster.kill(index)
    const { rack: _, ...options } = inside.options
    const node = await startNode({
      ...options,
      ...inside.sites.place(index, { rack }),
      ...changes,
      listen: cluster.contactPoints[index]!,
      join: seeds,
      rejoin: this.rejoining.has(index),
      dataDirectory: '/data',
      ports: cluster.machine(index).restart(),
      onFatal: (error) => {
        cluster.fatalErrors.push(error)
        inside.nodes[index] = undefined
      },
    })
    inside.nodes[index] = node
    await node.formed
  }
}
