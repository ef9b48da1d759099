import {
  CELL_HEADER_BYTES,
  type ClusterMap,
  cellKeyLength,
  crc32,
  featureLevelOf,
  keyspaceIdOfKey,
  type MapChange,
} from '@cassiopeia/protocol'
import type { Node, SimulatedCluster } from '@cassiopeia/server'
import { crowdedRack } from '../../../packages/kv/test/cluster/members/rack-check'
import { insideOf } from '../../inside'
import { nodeName } from '../faults'
import { storeOf } from '../node-gauges'

/** As far as the rig looks into a node. */
interface NodeInside {
  readonly membership: {
    readonly view: ClusterView | undefined
    readonly changes: {
      readonly authority: Authority
      onDecided(map: ClusterMap, change?: MapChange): void
    }
  }
  readonly mover: {
    readonly rows: { readonly tasks: ReadonlyMap<number, { readonly work: string }> }
  }
}

export interface ClusterView {
  readonly map: ClusterMap
  readonly ownIndex: number
  readonly partitionCount: number
  rowOf(partition: number): {
    readonly holders: readonly number[]
    readonly targets: readonly number[]
  }
}

interface Authority {
  readonly isLeader: boolean
  readonly voters: readonly string[]
  readonly isChangingVoters: boolean
}

function partsOf(node: Node): NodeInside {
  return insideOf(node) as unknown as NodeInside
}

export function viewOf(node: Node): ClusterView | undefined {
  return partsOf(node).membership.view
}

/** A node's part in deciding on changes of the map. */
export function authorityOf(node: Node): Authority {
  return partsOf(node).membership.changes.authority
}

/** What a node has yet to do for rows that move, in words. */
export function workOf(node: Node): string {
  const counts = new Map<string, number>()
  for (const { work } of partsOf(node).mover.rows.tasks.values()) {
    counts.set(work, (counts.get(work) ?? 0) + 1)
  }
  return [...counts].map(([work, count]) => ` ${work} ${count}`).join('')
}

/** Keys that a node holds though it neither holds nor joins their partitions, or that are purged. */
export async function strayCells(node: Node): Promise<string[]> {
  const view = viewOf(node)!
  const strays: string[] = []
  const ids = [0, ...(view.map.keyspaces ?? []).map(({ id }) => id)]
  await storeOf(node).scan(0, view.map.versions.length - 1, undefined, (cell, at, partition) => {
    const from = at + CELL_HEADER_BYTES
    const to = from + cellKeyLength(cell, at)
    const isKnown = ids.includes(keyspaceIdOfKey(cell, from, to))
    if (isKnown && view.rowOf(partition).targets.includes(view.ownIndex)) return true
    const key = cell.toString('utf8', from, to)
    strays.push(`${key} of partition ${partition}`)
    return true
  })
  return strays
}

/**
 * Sees each cluster map that a node uses: there is one for each epoch, and what a node has used it does not fall
 * behind again, whatever becomes of it. Also sees each map that the voters decide on: no step of a
 * move crowds a rack.
 */
export class MapWatch {
  /** The newest that any node has used. */
  latest: ClusterMap | undefined
  /** The newest that the voters have decided on. Nodes may skip some, but voters do not. */
  private decided: ClusterMap | undefined
  private isCrowded = false
  private readonly sums = new Map<number, { readonly sum: number; readonly node: string }>()
  onDecided: ((map: ClusterMap) => void) | undefined
  /** By node id. */
  readonly used = new Map<string, ClusterMap>()

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly report: (rule: string, message: string) => void,
  ) {}

  /** A node has come to life. */
  adopt(index: number): void {
    const node = this.cluster.node(index)
    const { onView } = node
    node.onView = (view) => {
      this.see(index, node.nodeId, view.map)
      onView.call(node, view)
    }
    const { changes } = partsOf(node).membership
    const { onDecided } = changes
    changes.onDecided = (decided, change) => {
      this.checkRacks(decided)
      onDecided.call(changes, decided, change)
    }
    const map = viewOf(node)?.map
    if (map !== undefined) this.see(index, node.nodeId, map)
  }

  private checkRacks(map: ClusterMap): void {
    const before = this.decided
    if (map.epoch <= (before?.epoch ?? 0)) return
    this.decided = map
    this.onDecided?.(map)
    if (before?.epoch !== map.epoch - 1 || this.isCrowded) return
    const crowded = crowdedRack(before, map)
    this.isCrowded = crowded !== undefined
    if (crowded !== undefined) this.report('racks', crowded)
  }

  private see(index: number, id: string, map: ClusterMap): void {
    const { epoch } = map
    const name = nodeName(index)
    if (epoch > (this.latest?.epoch ?? 0)) this.latest = map
    this.checkRacks(map)
    const sum = sumOf(map)
    const known = this.sums.get(epoch)
    if (known === undefined) this.sums.set(epoch, { sum, node: name })
    else if (known.sum !== sum) {
      this.report('one-map', `${name} and ${known.node} have different maps of epoch ${epoch}`)
    }
    const before = this.used.get(id)
    this.used.set(id, map)
    if (before === undefined || before === map) return
    if (epoch < before.epoch) {
      this.report('epochs-rise', `${name} went from epoch ${before.epoch} back to ${epoch}`)
    }
    if (featureLevelOf(map) < featureLevelOf(before)) {
      this.report('level-falls', `${name} has a lower feature level at epoch ${epoch} than before`)
    }
    const fallen = map.versions.findIndex((version, at) => version < before.versions[at]!)
    if (fallen >= 0) {
      const versions = `${before.versions[fallen]} back to ${map.versions[fallen]}`
      this.report('versions-rise', `${name} went from version ${versions} of partition ${fallen}`)
    }
  }
}

/** Whether all data is where it is to be. */
export function isAtRest({ rows, before, members }: ClusterMap): boolean {
  return (
    rows.size === 0 && before === undefined && members.every(({ phase }) => phase !== 'draining')
  )
}

/** Of all that a map says, in whatever order it has come to know its rows. */
function sumOf(map: ClusterMap): number {
  const { versions, placement, rows, before, ...rest } = map
  const sorted = [...rows].sort(([a], [b]) => a - b)
  const earlier = before && [before.members, before.replicationFactor, crc32(before.placement)]
  const text = JSON.stringify([
    rest.clusterId,
    rest.epoch,
    rest.featureLevel,
    rest.removeDeadAfterMs,
    rest.members.map(({ asksShare, isHeld }) => [asksShare, isHeld]),
    rest.members.map(({ id, address, rack, weight, phase }) => [id, address, rack, weight, phase]),
    rest.members.map(({ machine, lane, cores }) => [machine, lane, cores]),
    rest.replicationFactor,
    rest.scheme,
    rest.keyspaces?.map((keyspace) => Object.entries(keyspace).sort()),
    rest.tables?.map(({ datacenter, placement }) => [datacenter, crc32(placement)]),
    rest.seats,
    rest.voters,
    rest.removed.map(({ id, address, epoch }) => [id, address, epoch]),
    sorted.map(([partition, { holders, factor, scheme, move }]) => [
      partition,
      holders,
      factor,
      scheme,
      move && [move.stage, move.joiner, move.leaver, move.factor, move.scheme],
    ]),
    earlier && [earlier[1], earlier[2]],
  ])
  const bytes = Buffer.from(versions.buffer, versions.byteOffset, versions.byteLength)
  return crc32(Buffer.concat([Buffer.from(text), placement, bytes]))
}
