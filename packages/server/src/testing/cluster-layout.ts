import type { NodeOptions } from '@cassiopeia/kv'
import { CASSANDRA_DATACENTER } from '@cassiopeia/protocol'
import type { ClusterOptions } from './cluster-options'

const NODES_MAX = 100
const FACTOR_DEFAULT = 3

/** The founding members of a test cluster. */
export interface ClusterLayout {
  /** The options that all nodes share. */
  readonly options: Partial<NodeOptions>
  /** By node index: its datacenter, if the cluster has several. */
  readonly datacenters: readonly (string | undefined)[]
}

/** @throws RangeError for numbers of nodes that are impossible, or that contradict each other. */
export function layoutOf(options: ClusterOptions): ClusterLayout {
  const { nodes, datacenters, node: given = {}, cassandra = given.cassandra } = options
  const { datacenter = CASSANDRA_DATACENTER } = given
  const node = cassandra ? { ...given, cassandra, datacenter } : given
  if (datacenters === undefined) {
    return { options: node, datacenters: Array(checked(nodes ?? 3)).fill(undefined) }
  }
  const sizes = Object.entries(datacenters)
  const names = sizes.flatMap(([name, count]) => Array<string>(checked(count)).fill(name))
  if (checked(names.length) !== (nodes ?? names.length)) {
    throw new RangeError(`the datacenters have ${names.length} nodes, but nodes is ${nodes}`)
  }
  const { replicationFactor = FACTOR_DEFAULT } = node
  const factors = sizes.map(([name, count]) => `${name}=${Math.min(count, replicationFactor)}`)
  return { options: { ...node, replicas: node.replicas ?? factors.join() }, datacenters: names }
}

function checked(nodes: number): number {
  if (Number.isInteger(nodes) && nodes >= 1 && nodes <= NODES_MAX) return nodes
  throw new RangeError(`a test cluster has 1 to ${NODES_MAX} nodes, not ${nodes}`)
}

/** Remembers the datacenter of each node, so that it restarts in the same one. */
export class NodeSites {
  private readonly names: (string | undefined)[]

  constructor(layout: ClusterLayout) {
    this.names = layout.datacenters.map((name) => name ?? layout.options.datacenter)
  }

  /** Returns a node's options with its datacenter, which defaults to that of the first node. */
  place(index: number, changes: Partial<NodeOptions>): Partial<NodeOptions> {
    const datacenter = changes.datacenter ?? this.names[index] ?? this.names[0]
    this.names[index] = datacenter
    return datacenter === undefined ? changes : { ...changes, datacenter }
  }

  /** The indexes of the nodes in a datacenter. @throws RangeError if it has none. */
  nodesIn(datacenter: string): number[] {
    const named = this.names.map((name) => name ?? 'dc1')
    const found = named.flatMap((name, index) => (name === datacenter ? [index] : []))
    if (found.length > 0) return found
    const known = [...new Set(named)].join(', ')
    throw new RangeError(`there is no datacenter ${datacenter}; datacenters: ${known}`)
  }
}
