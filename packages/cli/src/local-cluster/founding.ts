import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { nodePorts } from '@cassiopeia/env'
import type { FoundedNode } from '@cassiopeia/server'
import { addressOf, portOf } from './ports'
import { nodeDirectory, portOfFolder } from './state-file'

/** A cluster that was created in a local directory, as reconstructed from its nodes' data. */
export interface Founding {
  /** The members' ports, ascending. Members that belong to another directory are left out. */
  readonly ports: readonly number[]
  readonly replicationFactor: number
  /** Whether the nodes ever formed a cluster. Until they do, they accept no data. */
  readonly hasFormed: boolean
  /**
   * Ports of nodes whose data is gone. They must not start empty: such a node would vote on writes
   * that it has never seen.
   */
  readonly lostPorts: readonly number[]
  /** By port: the settings of each node's first start. Only nodes that have their data appear. */
  readonly known: ReadonlyMap<number, FoundedWith>
  /** By port: the datacenter of each member. Absent while the cluster has only one datacenter. */
  readonly sites?: ReadonlyMap<number, string>
  /** The datacenter of the first node, once the cluster has formed. */
  readonly datacenter?: string | undefined
}

/** The settings that a node was first started with. Every later start must repeat them. */
export type FoundedWith = Pick<FoundedNode, 'members' | 'replicationFactor'>

/** The nodes in a cluster's directory, by port. A node is null if its data cannot be read. */
export type FoundAt = ReadonlyMap<number, FoundedNode | null>

/**
 * Finds all clusters that were founded in `directory`. There can be several, if clusters were
 * started there with different ports.
 *
 * @param listed The ports in the directory's state file, `cluster.json`.
 */
export async function findFoundings(
  directory: string,
  listed: readonly number[],
): Promise<Founding[]> {
  const { readFoundedNode } = require('@cassiopeia/server') as typeof import('@cassiopeia/server')
  const { disk } = nodePorts()
  const found = new Map<number, FoundedNode | null>()
  for (const port of portsIn(directory)) {
    // A node with damaged data is kept as null, so that it is started and reports the damage.
    const node = await readFoundedNode(nodeDirectory(directory, port), disk).catch(() => null)
    if (node !== undefined) found.set(port, node)
  }
  return foundingsOf(found, listed)
}

/** Finds the formed cluster that has any `listed` port. Members change, so not all must match. */
export function foundingOf(
  foundings: readonly Founding[],
  listed: readonly number[] | undefined,
): Founding | undefined {
  return foundings.find(({ hasFormed, ports }) => {
    return hasFormed && (listed === undefined || listed.some((port) => ports.includes(port)))
  })
}

export function foundingsOf(found: FoundAt, listed: readonly number[] = []): Founding[] {
  const nodes = [...found].flatMap(([port, node]) => {
    return node === null || node.address !== addressOf(port) ? [] : [node]
  })
  const formed = new Map<string, FoundedNode[]>()
  for (const node of nodes) {
    const { clusterId } = node.map ?? {}
    if (clusterId !== undefined) formed.set(clusterId, [...(formed.get(clusterId) ?? []), node])
  }
  const clusters = [...formed.values()]
  const unformed = new Map<string, FoundedNode[]>()
  for (const node of nodes) {
    // A node that was still joining belongs to no cluster yet.
    if (node.map !== undefined || node.members.length === 0) continue
    const members = node.members.join()
    const itsCluster = clusters.find((each) =>
      each.some((other) => other.members.join() === members),
    )
    if (itsCluster !== undefined) itsCluster.push(node)
    else unformed.set(members, [...(unformed.get(members) ?? []), node])
  }
  return [
    ...clusters.map((each) => formedCluster(each, found, listed)),
    ...[...unformed.values()].map(unformedCluster),
  ]
}

function formedCluster(
  nodes: readonly FoundedNode[],
  found: FoundAt,
  listed: readonly number[],
): Founding {
  const maps = nodes.flatMap(({ map }) => map ?? [])
  const map = maps.reduce((newest, each) => (each.epoch > newest.epoch ? each : newest))
  const founders = nodes.flatMap(({ members }) => members)
  const isHere = (port: number) => {
    return found.has(port) || listed.includes(port) || founders.includes(addressOf(port))
  }
  const members = new Set(map.members.map(({ address }) => portOf(address)))
  const ids = new Set(map.members.map(({ id }) => id))
  const ports = [...members].filter(isHere).sort((a, b) => a - b)
  const isLost = (port: number) => {
    const node = found.get(port)
    return node !== null && !(node !== undefined && ids.has(node.nodeId))
  }
  const { replicationFactor } = map
  const known = knownOf(nodes.filter(({ address }) => members.has(portOf(address))))
  const sites = new Map(map.members.map(({ address, datacenter }) => [portOf(address), datacenter]))
  const withSites = map.scheme !== undefined || new Set(sites.values()).size > 1 ? { sites } : {}
  const lostPorts = ports.filter(isLost)
  const datacenter = sites.get(ports[0]!)
  return { ports, replicationFactor, hasFormed: true, lostPorts, known, datacenter, ...withSites }
}

function unformedCluster(nodes: readonly FoundedNode[]): Founding {
  const [{ members, replicationFactor }] = nodes as [FoundedNode]
  const ports = members.map(portOf).sort((a, b) => a - b)
  return { ports, replicationFactor, hasFormed: false, lostPorts: [], known: knownOf(nodes) }
}

function knownOf(nodes: readonly FoundedNode[]): ReadonlyMap<number, FoundedWith> {
  return new Map(
    nodes.map(({ address, members, replicationFactor }) => {
      return [portOf(address), { members, replicationFactor }]
    }),
  )
}

/**
 * Deletes the identity files of nodes that never formed a cluster, so that they can be started with
 * other settings. Such nodes have no data yet.
 */
export function forgetUnformed(directory: string, foundings: readonly Founding[]): void {
  for (const { hasFormed, known } of foundings) {
    if (hasFormed) continue
    for (const port of known.keys()) {
      rmSync(join(nodeDirectory(directory, port), 'identity'), { force: true })
    }
  }
}

/** Whether a node's folder has any of a node's files, even damaged ones. A log does not count. */
export function hasNodeData(directory: string, port: number): boolean {
  const folder = nodeDirectory(directory, port)
  return ['identity', 'cluster-map', 'MANIFEST'].some((name) => existsSync(join(folder, name)))
}

function portsIn(directory: string): number[] {
  try {
    return readdirSync(directory).flatMap((name) => portOfFolder(name) ?? [])
  } catch {
    return []
  }
}
