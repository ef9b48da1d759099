import { resolve } from 'node:path'
import { shellWord } from '@cassiopeia/env'
import {
  CASSANDRA_DATACENTER,
  CASSANDRA_PORT,
  CassioError,
  ROW_HOLDERS_MAX,
} from '@cassiopeia/protocol'
import { type Founding, foundingOf } from '../../local-cluster/founding'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import {
  describePorts,
  HOST_STEP,
  hasOwnHost,
  portsFrom,
  splitPort,
} from '../../local-cluster/ports'
import type { ClusterState } from '../../local-cluster/state-file'
import { parseWholeNumber } from '../flags'
import { isOn } from '../node-flags'
import { configError } from '../secret'
import { foundingReplicas, parseLatency, parseSites } from './sites'

const NODES_DEFAULT = 3
const BASE_PORT_DEFAULT = 9000
export const NODES_MAX = 64

export interface PlanFlags {
  readonly data: string
  readonly nodes?: string
  readonly basePort?: string
  readonly cassandra?: boolean | string
  readonly rf?: string
  readonly datacenters?: string
  readonly home?: string
  readonly latency?: string
  readonly secretFile?: string
  readonly tls?: boolean
  /** `secretFileAlso` and `tlsCa` are not flags: they come from the settings file. */
  readonly secretFileAlso?: string
  readonly tlsCa?: string
  readonly sync?: string
  readonly totalMemoryBytes?: string
  readonly memoryBytesMax?: string
  readonly featureLevelMax?: string
  readonly files?: string
  readonly logLevel?: string
  /** The absolute path of the settings file. */
  readonly config?: string
}

/** Flags that are passed on to every node unchanged. */
const NODE_FLAGS = Object.freeze([
  ['config', '--config'],
  ['sync', '--sync'],
  ['totalMemoryBytes', '--total-memory-bytes'],
  ['memoryBytesMax', '--memory-bytes-max'],
  ['featureLevelMax', '--feature-level-max'],
  ['files', '--files'],
  ['logLevel', '--log-level'],
] as const)

/**
 * Decides which nodes to start, and with which settings. The nodes' data in the directory takes
 * precedence, then the flags, then the settings of the `earlier` start, then the defaults. Pure.
 *
 * @param foundings The clusters whose data is in the directory.
 * @param hasHosts Whether the system has a loopback address for each node.
 * @throws CassioError CASSIO_CONFIG; CASSIO_FOUNDING_MISMATCH if the flags contradict that data.
 */
export function planCluster(
  flags: PlanFlags,
  earlier: ClusterState | undefined,
  foundings: readonly Founding[] = [],
  hasHosts = true,
): ClusterPlan {
  const { datacenters, home, latency, rf, ...common } = flags
  if (home !== undefined && datacenters === undefined) {
    throw configError(
      '--home needs --datacenters; in a running cluster, use: cassio members --home',
    )
  }
  const names = datacenters === undefined ? undefined : parseSites(datacenters)
  if (names !== undefined && (flags.nodes ?? `${names.length}`) !== `${names.length}`) {
    throw configError(`--datacenters has ${names.length} nodes, but --nodes is ${flags.nodes}`)
  }
  const sized = names === undefined ? flags : { ...common, nodes: `${names.length}` }
  const plan = planNodes(sized, earlier, foundings, hasHosts)
  const latencyMs = latency === undefined ? earlier?.latencyMs : parseLatency(latency)
  const delayed = latencyMs ? { ...plan, latencyMs } : plan
  if (names === undefined) return delayed
  const sites = new Map(plan.ports.map((port, at) => [port, names[at]!]))
  if (plan.known === undefined) {
    const replicas = foundingReplicas(names, rf)
    return { ...delayed, sites, replicas, ...(home !== undefined && { home }) }
  }
  if (plan.ports.every((port) => plan.sites?.get(port) === sites.get(port))) return delayed
  throw new CassioError(
    'CASSIO_FOUNDING_MISMATCH',
    `the cluster in ${flags.data} has other datacenters, and starting it cannot change that`,
    {
      advice:
        'leave --datacenters out; while the cluster runs, add one with: cassio cluster add 3 ' +
        '--datacenter NAME --rf NAME=3; or choose another --data for a new cluster',
    },
  )
}

function planNodes(
  flags: PlanFlags,
  earlier: ClusterState | undefined,
  foundings: readonly Founding[],
  hasHosts: boolean,
): ClusterPlan {
  const formed = foundings.filter(({ hasFormed }) => hasFormed)
  const listed = earlier?.nodes.map((node) => node.port)
  const existing = foundingOf(foundings, listed)
  const cassandra = isCassandra(flags, earlier, existing)
  const before = existing?.ports ?? (cassandra === isOn(earlier?.cassandra) ? listed : undefined)
  const ports = cassandra ? cassandraPorts(flags, before, hasHosts) : planPorts(flags, before)
  const founding = formed.find((each) => each.ports.join() === ports.join())
  if (founding === undefined && formed.length > 0) throw otherCluster(flags.data, formed)
  const unchanged = earlier?.nodes.length === ports.length
  const replicationFactor =
    flags.rf !== undefined
      ? parseWholeNumber('--rf', flags.rf, 1, ROW_HOLDERS_MAX)
      : (founding?.replicationFactor ??
        (unchanged ? earlier.replicationFactor : Math.min(NODES_DEFAULT, ports.length)))
  if (founding !== undefined && founding.replicationFactor !== replicationFactor) {
    throw new CassioError(
      'CASSIO_FOUNDING_MISMATCH',
      `the cluster in ${flags.data} has --rf ${founding.replicationFactor}, and starting it cannot change that`,
      {
        advice:
          `leave --rf out; while the cluster runs, change it with: cassio members --rf ${replicationFactor}; ` +
          'or choose another --data for a new cluster',
      },
    )
  }
  if (founding === undefined && replicationFactor > ports.length) {
    throw configError(
      `--rf ${replicationFactor} needs at least as many nodes, but --nodes is ${ports.length}`,
    )
  }
  const secretFile = flags.secretFile ?? earlier?.secretFile ?? undefined
  return {
    directory: flags.data,
    ports,
    replicationFactor,
    // Commands in other directories read this path from the state file, so it must be absolute.
    secretFile: secretFile === undefined ? undefined : resolve(secretFile),
    ...(flags.tls || earlier?.tls ? { tls: true } : {}),
    ...(cassandra ? { cassandra } : {}),
    ...(founding === undefined ? {} : { known: founding.known }),
    ...(founding?.sites === undefined ? {} : { sites: founding.sites }),
    nodeFlags: NODE_FLAGS.flatMap(([name, flag]) => {
      const value = flags[name]
      return value === undefined ? [] : [flag, value]
    }),
  }
}

/** The error for starting a cluster on new ports. Its members are identified by their ports. */
function otherCluster(directory: string, formed: readonly Founding[]): CassioError {
  const clusters = formed.map(({ ports }) => {
    return `${ports.length} ${ports.length === 1 ? 'node' : 'nodes'} on ${describePorts(ports)}`
  })
  const starts = formed.map(({ ports }) => {
    const isConsecutive = ports.at(-1) === ports[0]! + ports.length - 1
    const flags = isConsecutive ? ` --nodes ${ports.length} --base-port ${ports[0]}` : ''
    return `cassio cluster start --data ${shellWord(directory)}${flags}`
  })
  return new CassioError(
    'CASSIO_FOUNDING_MISMATCH',
    `${directory} holds the data of ${clusters.join(', and of ')}, which cannot move to other ports`,
    {
      advice: `start them with: ${starts.join(' or ')}; or choose another --data for a new cluster`,
    },
  )
}

function planPorts(flags: PlanFlags, ports: readonly number[] | undefined): readonly number[] {
  if (ports !== undefined && flags.nodes === undefined && flags.basePort === undefined) return ports
  const count =
    flags.nodes === undefined
      ? (ports?.length ?? NODES_DEFAULT)
      : parseWholeNumber('--nodes', flags.nodes, 1, NODES_MAX)
  const basePort =
    flags.basePort === undefined
      ? (ports?.[0] ?? BASE_PORT_DEFAULT)
      : parseWholeNumber('--base-port', flags.basePort, 1, 65_535)
  return portsFrom(basePort, count)
}

/** Whether the cluster has --cassandra. That is decided when the cluster is created. */
function isCassandra(
  { cassandra, data }: PlanFlags,
  earlier: ClusterState | undefined,
  existing: Founding | undefined,
): boolean {
  if (!/^(true|false)$/i.test(String(cassandra ?? false))) {
    throw configError(`--cassandra takes true or false, not ${JSON.stringify(cassandra)}`)
  }
  const had = earlier?.cassandra === true || existing?.ports.some(hasOwnHost) === true
  const wanted = isOn(cassandra ?? had)
  if (existing === undefined || wanted === had) return wanted
  // The state file may have been deleted.
  if (
    wanted &&
    existing.ports[0] === CASSANDRA_PORT &&
    existing.datacenter === CASSANDRA_DATACENTER
  )
    return true
  throw new CassioError(
    'CASSIO_FOUNDING_MISMATCH',
    `the cluster in ${data} was created ${had ? 'with' : 'without'} --cassandra, and starting it cannot change that`,
    { advice: 'leave --cassandra out, or choose another --data for a new cluster' },
  )
}

/** Plans one TCP port on consecutive addresses, or consecutive ports if the system lacks those. */
function cassandraPorts(
  flags: PlanFlags,
  before: readonly number[] | undefined,
  hasHosts: boolean,
): readonly number[] {
  const usual = splitPort(before?.[0] ?? CASSANDRA_PORT).port
  const ports = planPorts({ ...flags, basePort: flags.basePort ?? String(usual) }, before)
  if (!hasHosts) return ports
  if (ports.length === before?.length && ports[0] === usual) return before
  return ports.map((_, at) => ports[0]! + at * HOST_STEP)
}
