import type { TuningChoice } from '@cassiopeia/env'
import { NODE_OPTION_TABLE, type NodeOptions } from '@cassiopeia/kv'
import { nearest, wrongOptions } from '@cassiopeia/protocol'

/** Options of a node that the test cluster sets itself. */
type OwnOptions = 'listen' | 'members' | 'dataDirectory' | 'advertise' | 'ports' | 'onFatal'

/** Options of `startCluster`. */
export interface ClusterOptions {
  /** How many nodes to start. 1 to 100; default 3. */
  readonly nodes?: number
  /**
   * Instead of `nodes`: how many nodes to start in each datacenter, as in `{ east: 3, west: 3 }`.
   * All of them decide at QUORUM, and each has up to three replicas, unless `node.home` or
   * `node.replicas` say otherwise.
   */
  readonly datacenters?: Readonly<Record<string, number>>
  /**
   * Replaces a local Cassandra: the nodes are in 'datacenter1', and listen on port 9042 of
   * 127.0.0.1, 127.0.0.2 and so on. If the system lacks these addresses, they use the next ports of
   * 127.0.0.1, with a warning. A simulated cluster gets only the datacenter. Default false.
   */
  readonly cassandra?: boolean | undefined
  /**
   * Options for every node, such as `replicationFactor` or `secret`. The cluster sets addresses,
   * members, directories and ports itself.
   */
  readonly node?: Partial<Omit<NodeOptions, OwnOptions>>
}

/** Options of `startCluster` for a simulated cluster. */
export interface SimulatedClusterOptions extends ClusterOptions {
  /** Simulates clock, network and disks. */
  readonly simulated: true
  /** The time that a message takes from one datacenter to another. Default 0. */
  readonly latencyMs?: number
  /** The same seed replays the same run. Default 1. */
  readonly seed?: number | string
  /** 'drawn' lowers thresholds and disables fast paths at random. Default: as in production. */
  readonly tuning?: TuningChoice | undefined
  /**
   * Whether timers such as `setTimeout` use virtual time inside `run` and `advance`. Virtual time
   * waits for real I/O. `Date` and `performance.now` jump ahead by the skipped delays of timers.
   * With false, timers and clocks stay real. Default true.
   */
  readonly virtualTimers?: boolean | undefined
  /**
   * Inside `run` and `advance`, `Date` and `performance.now` show the cluster's time, which begins
   * on 1 January 2025. It needs `virtualTimers`. Default false.
   */
  readonly virtualDate?: boolean | undefined
}

const SIMULATION_OPTIONS = ['seed', 'tuning', 'virtualTimers', 'virtualDate', 'latencyMs']
const CLUSTER_OPTIONS = [
  'nodes',
  'datacenters',
  'cassandra',
  'node',
  'simulated',
  ...SIMULATION_OPTIONS,
]

/** The node options that a test cluster overwrites with its own values. */
const OVERWRITTEN: readonly string[] = [
  'listen',
  'members',
  'dataDirectory',
  'ports',
  'onFatal',
] satisfies (keyof NodeOptions)[]

/** @throws CassioError CASSIO_CONFIG for options that would have no effect. It shows no values. */
export function checkClusterOptions(options: {
  readonly simulated?: boolean
  readonly node?: object
}): void {
  const violations = givenNames(options).flatMap((name) => {
    if (!CLUSTER_OPTIONS.includes(name)) return `${name} is not an option (${hintFor(name)})`
    const needsSimulation = SIMULATION_OPTIONS.includes(name) && options.simulated !== true
    return needsSimulation ? `${name} needs simulated: true` : []
  })
  if (violations.length > 0) throw wrongOptions('cluster', violations)
  checkNodeOptions(options.node)
}

/** @throws CassioError CASSIO_CONFIG for node options that the cluster sets itself. */
export function checkNodeOptions(options: object = {}): void {
  const names = givenNames(options).filter((name) => OVERWRITTEN.includes(name))
  const violations = names.map((name) => `a test cluster sets ${name} itself`)
  if (violations.length > 0) throw wrongOptions('node', violations)
}

function givenNames(options: object): string[] {
  return Object.entries(options).flatMap(([name, value]) => (value === undefined ? [] : [name]))
}

function hintFor(name: string): string {
  const near = nearest(name, [...CLUSTER_OPTIONS, ...Object.keys(NODE_OPTION_TABLE)])
  if (near === undefined || OVERWRITTEN.includes(near)) {
    return `its options: ${CLUSTER_OPTIONS.join(', ')}`
  }
  if (CLUSTER_OPTIONS.includes(near)) return `did you mean ${near}?`
  return `a node's options belong in node: { ${near} }`
}
