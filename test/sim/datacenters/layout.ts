import type { Scheme } from '@cassiopeia/protocol'
import type { Plan } from '../plan'

/** The replicas of a keyspace: the factor in each datacenter that counts, and the home. */
export interface Layout {
  readonly factors: Readonly<Record<string, number>>
  readonly home: readonly string[]
}

/** The datacenters of a run. */
export interface PlannedSites {
  /** The number of founders in each datacenter. Nodes are numbered in this order. */
  readonly founders: Readonly<Record<string, number>>
  /** The layout of the default keyspace when the cluster is founded. */
  readonly layout: Layout
  /** Set if the cluster has one datacenter, and is founded with a number as its factor. */
  readonly hasNoScheme?: boolean
  /** A datacenter whose nodes join before the faults begin, and hold no data. */
  readonly spare?: { readonly name: string; readonly nodes: number }
  /** One way between two datacenters. */
  readonly latencyMs: number
  /** The datacenter of each client. */
  readonly clients: readonly string[]
  /** Set if the clients use the keyspace `RUN_KEYSPACE` instead of the default one. */
  readonly keyspace?: Layout
}

export const RUN_KEYSPACE = 'run'

/** The layout of the clients' keys when a run begins. */
export function layoutOf({ keyspace, layout }: PlannedSites): Layout {
  return keyspace ?? layout
}

/** The replicas of a key in these datacenters; by default in all. */
export function factorIn({ factors }: Layout, names = Object.keys(factors) as readonly string[]) {
  return names.reduce((sum, name) => sum + (factors[name] ?? 0), 0)
}

export function majorityOf(factor: number): number {
  return Math.floor(factor / 2) + 1
}

/** The datacenter of each node that runs when the faults begin, by the node's index. */
export function datacentersOfNodes({ founders, spare }: PlannedSites): string[] {
  const counts = spare === undefined ? founders : { ...founders, [spare.name]: spare.nodes }
  return Object.entries(counts).flatMap(([name, count]) => new Array<string>(count).fill(name))
}

/** Whether a client may send a write twice, which makes it an atomic operation. */
export function repeatsWrites({ client }: Plan): boolean {
  return client.attemptTimeoutMs < client.timeoutMs
}

export function layoutOfScheme(scheme: Scheme): Layout {
  return {
    factors: Object.fromEntries(scheme.map(({ datacenter, factor }) => [datacenter, factor])),
    home: scheme.filter(({ isHome }) => isHome).map(({ datacenter }) => datacenter),
  }
}
