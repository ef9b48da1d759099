import { configError, datacentersOf, type KeyspaceOptions } from '@cassiopeia/cql'
import { DEFAULT_DATACENTER } from '@cassiopeia/kv'
import {
  CASSANDRA_DATACENTER,
  type ClusterMap,
  type Keyspace,
  type KeyspaceSettings,
  machinesOf,
} from '@cassiopeia/protocol'

type Replication = NonNullable<KeyspaceOptions['replication']>

/**
 * Translates the `replication` of a statement into the settings of a keyspace. Pure.
 * @param present The keyspace, if it exists. Datacenters that are not named lose its replicas.
 * @throws CqlError `config`.
 */
export function replicaSettings(
  map: ClusterMap,
  replication: Replication,
  present: Keyspace | undefined,
  warn: (message: string) => void,
): KeyspaceSettings {
  const machines = machinesOf(map.members.filter(({ phase }) => phase !== 'joined'))
  const expected = machinesOf(map.members.filter(({ asksShare, isHeld }) => asksShare && !isHeld))
  const lowered = (factor: number): number => {
    if (machines.size > 1 || factor <= 1) return factor
    // The keyspace would keep its one replica in a cluster that has several nodes a moment later.
    if ([...expected.keys()].some((machine) => !machines.has(machine))) {
      throw configError(
        `The replication factor ${factor} needs nodes that still wait for their share of the ` +
          'data. Repeat the statement when they have it: see cassio status.',
      )
    }
    warn(
      `Your replication factor ${factor} is higher than the number of nodes, so the keyspace has ` +
        '1. Raise it with ALTER KEYSPACE when more nodes have joined.',
    )
    return 1
  }
  const named = namedFactors(map, replication, warn)
  const datacenters = datacentersOf(map)
  const { scheme } = map
  const isOnly = (name: string) => datacenters.length === 1 && name === datacenters[0]
  const isSingleNumber =
    scheme === undefined
      ? [...named].every(([name, factor]) => isOnly(name) || factor === 0)
      : named.size === 0
  if (isSingleNumber) {
    const factor = named.get(datacenters[0]!) ?? replication.factor
    if (factor === 0) throw configError('The replication factor must be at least 1.')
    if (factor === undefined) return {}
    if (!replication.isByDatacenter && ((present ?? map).scheme?.length ?? 1) > 1) {
      warn(`The replication factor ${factor} applies to each datacenter of the keyspace.`)
    }
    return { replicationFactor: lowered(factor) }
  }
  const factors = new Map<string, number>()
  for (const { datacenter } of present?.scheme ?? []) factors.set(datacenter, 0)
  if (replication.factor !== undefined) {
    for (const name of datacenters) factors.set(name, replication.factor)
  }
  for (const [name, factor] of named) factors.set(name, factor)
  return { factors: Object.fromEntries([...factors].map(([name, to]) => [name, lowered(to)])) }
}

/** The factors by the cluster's names of datacenters. */
function namedFactors(
  map: ClusterMap,
  { factors }: Replication,
  warn: (message: string) => void,
): Map<string, number> {
  const known = new Set(map.members.map(({ datacenter }) => datacenter))
  const isUnnamed = known.size === 1 && known.has(DEFAULT_DATACENTER)
  const named = new Map<string, number>()
  for (const [name, factor] of factors) {
    if (known.has(name)) {
      named.set(name, factor)
    } else if (isUnnamed && name === CASSANDRA_DATACENTER && !factors.has(DEFAULT_DATACENTER)) {
      warn(`${name} was taken to mean ${DEFAULT_DATACENTER}, the only datacenter of this cluster.`)
      named.set(DEFAULT_DATACENTER, factor)
    } else {
      throw configError(
        `Unrecognized strategy option {${name}} passed to NetworkTopologyStrategy. The ` +
          `datacenters are: ${[...known].sort().join(', ')}`,
      )
    }
  }
  return named
}
