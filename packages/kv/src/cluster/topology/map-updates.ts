import { type Ports, tuningOf } from '@cassiopeia/env'
import {
  BoundedMap,
  type ClusterMap,
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  type MapChange,
  type MapUpdate,
  pack,
  unpack,
} from '@cassiopeia/protocol'
import { applyChange } from './map-change'

/** Limits on the recent changes of the cluster map that are kept for members that lag behind. */
const CHANGES_MAX = 64
const BYTES_MAX = 1024 * 1024

/**
 * Returns how the partitions' replicas have changed from the map `fromEpoch` to the map `toEpoch`.
 * Returns undefined if this node does not have all changes between these maps.
 */
export type RowHistory = (fromEpoch: number, toEpoch: number) => MapChange['rows']

/**
 * Builds the messages that update a member with an older cluster map. They hold the changes that
 * the member lacks, or the whole map if some of these changes are no longer stored.
 */
export class MapUpdates {
  /** The recent changes, by the epoch of the map to which each one applies. */
  private readonly changes: BoundedMap<Pick<MapChange, 'rows'> & { message: Buffer }, number>
  /** The last whole map that was sent, encoded. */
  private whole: { readonly epoch: number; readonly message: Buffer } | undefined

  constructor(ports: Pick<Ports, 'tuning'> = {}) {
    this.changes = new BoundedMap({
      entriesMax: tuningOf(ports).threshold('topology.kept-changes', CHANGES_MAX, 0),
      weightMax: BYTES_MAX,
      weigh: ({ message }) => message.length,
    })
  }

  add(change: MapChange): void {
    if (this.changes.has(change.epoch)) return
    const message = pack({ change: encodeMapChange(change) } satisfies MapUpdate)
    this.changes.set(change.epoch, { message, rows: change.rows ?? [] })
  }

  /** The bodies of the MAP_CHANGE messages that bring a member from this epoch to the map. */
  since(epoch: number, map: ClusterMap): readonly Buffer[] {
    const messages: Buffer[] = []
    for (let each = epoch; each < map.epoch; each += 1) {
      const message = this.changes.get(each)?.message
      if (message === undefined) return [this.wholeOf(map)]
      messages.push(message)
    }
    return messages
  }

  /** See `RowHistory`. */
  rowsBetween(fromEpoch: number, toEpoch: number): MapChange['rows'] {
    const lists: MapChange['rows'][] = []
    for (let each = fromEpoch; each < toEpoch; each += 1) {
      const change = this.changes.get(each)
      if (change === undefined) return undefined
      lists.push(change.rows)
    }
    return lists.flatMap((rows) => rows ?? [])
  }

  private wholeOf(map: ClusterMap): Buffer {
    if (this.whole?.epoch !== map.epoch) {
      const message = pack({ map: encodeClusterMap(map) } satisfies MapUpdate)
      this.whole = { epoch: map.epoch, message }
    }
    return this.whole.message
  }
}

/**
 * Decodes the body of a MAP_CHANGE message.
 * @returns the new map, and the change if there is one; undefined if the change does not apply to
 * the map `known`.
 * @throws RangeError for a damaged body.
 */
export function decodeMapUpdate(
  body: Buffer,
  known: ClusterMap | undefined,
): { map: ClusterMap; change?: MapChange } | undefined {
  const update = unpack(body) as { change?: unknown; map?: unknown } | null
  if (update?.map instanceof Uint8Array) return { map: decodeClusterMap(Buffer.from(update.map)) }
  if (!(update?.change instanceof Uint8Array))
    throw new RangeError('a change of the map is missing')
  // A change for a later epoch may name seats that this node does not know yet.
  if (known === undefined || epochOf(update.change) !== known.epoch) return undefined
  const change = decodeMapChange(Buffer.from(update.change), known)
  const map = applyChange(known, change)
  return map === known ? undefined : { map, change }
}

function epochOf(change: Uint8Array): unknown {
  return (unpack(Buffer.from(change)) as { readonly epoch?: unknown } | null)?.epoch
}
