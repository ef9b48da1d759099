import type { FoundedWith } from './founding'
import { addressOf } from './ports'
import { nodeDirectory, nodeLogPath } from './state-file'

export interface ClusterPlan {
  readonly directory: string
  /** The port of each node, running or not. */
  readonly ports: readonly number[]
  readonly replicationFactor: number
  /** An absolute path. */
  readonly secretFile: string | undefined
  /** Whether the nodes accept only TLS. */
  readonly tls?: boolean
  /** Whether the nodes have Cassandra's defaults, and if possible an IP address each. */
  readonly cassandra?: boolean
  /**
   * By port: the settings of each existing node's first start. The map is absent until the cluster
   * has formed. A node whose port is not in the map joins the existing nodes.
   */
  readonly known?: ReadonlyMap<number, FoundedWith>
  /** By port: the datacenter of each node, if the cluster uses several. */
  readonly sites?: ReadonlyMap<number, string>
  /** The nodes' `--replicas` for a new cluster, such as `east=3,west=3`. */
  readonly replicas?: string
  /** The nodes' `--home` for a new cluster. */
  readonly home?: string
  /** A simulated delay, added to each message between datacenters. */
  readonly latencyMs?: number
  /** Flags that every node gets, such as `--sync periodic`. */
  readonly nodeFlags: readonly string[]
}

/** The arguments of `cassio` that start the node on `port`. Pure. */
export function nodeArguments(plan: ClusterPlan, port: number): string[] {
  return [
    'node',
    '--listen',
    addressOf(port),
    // Overrides any address in the settings file, which all nodes share.
    '--advertise',
    addressOf(port),
    ...membershipFlags(plan, port),
    '--data',
    nodeDirectory(plan.directory, port),
    '--log-file',
    nodeLogPath(plan.directory, port),
    ...(plan.secretFile === undefined ? [] : ['--secret-file', plan.secretFile]),
    ...(plan.tls ? ['--tls', 'required'] : []),
    ...(plan.cassandra ? ['--cassandra', 'true'] : []),
    ...siteFlags(plan, port),
    ...plan.nodeFlags,
  ]
}

function siteFlags({ sites, replicas, home, latencyMs }: ClusterPlan, port: number): string[] {
  const datacenter = sites?.get(port)
  return [
    ...(datacenter === undefined ? [] : ['--datacenter', datacenter]),
    ...(replicas === undefined ? [] : ['--replicas', replicas]),
    ...(home === undefined ? [] : ['--home', home]),
    ...(latencyMs ? ['--added-latency-ms', String(latencyMs)] : []),
  ]
}

function membershipFlags({ ports, replicationFactor, known }: ClusterPlan, port: number): string[] {
  const founded = known === undefined ? undefined : known.get(port)
  if (known !== undefined && !founded?.members.length) {
    const others = [...known.keys()].filter((each) => each !== port)
    // --join needs an address. If there is no other node, the node gets its own address, and reads
    // its cluster from its data directory.
    return ['--join', (others.length === 0 ? [port] : others).map(addressOf).join(',')]
  }
  const members = founded?.members ?? ports.map(addressOf)
  return [
    '--members',
    members.join(','),
    '--rf',
    String(founded?.replicationFactor ?? replicationFactor),
    // A starting node normally waits in case an existing cluster contacts it. This cluster is new.
    ...(known === undefined ? ['--found-immediately'] : []),
  ]
}

/** Environment variables that would give all nodes of a local cluster the same identity. */
const NOT_INHERITED = Object.freeze(['CASSIO_ADVERTISE', 'CASSIO_CONTACT', 'CASSIO_URL'])

/** Returns the nodes' environment. They inherit ours, so CASSIO_SYNC and the like apply. Pure. */
export function nodeEnvironment(
  environment: Readonly<Record<string, string | undefined>>,
): Record<string, string | undefined> {
  const inherited = Object.entries(environment).filter(([name]) => !NOT_INHERITED.includes(name))
  // The ports of a node's lanes would be those of the next nodes.
  return { ...Object.fromEntries(inherited), CASSIO_CORES: '1' }
}
