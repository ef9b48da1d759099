import { sha256Of } from '@cassiopeia/protocol'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import { remoteReplicasOf, seatsAmong } from '../../cluster/topology/row-levels'
import type { Hints } from './hints'

/** Which replicas have confirmed or missed a write. Sets are bit masks over `Row.targets`. */
export interface MissedWrite {
  readonly view: ClusterView
  readonly row: Row
  readonly partition: number
  /** The replicas that have missed the write, and would accept it later. */
  readonly missed: number
  /** The replicas that have confirmed the write. */
  readonly holding: number
}

/**
 * Keeps a hint for each replica that has missed a cell. If a remote datacenter has missed the cell
 * altogether, its replicas share one hint, which crosses the link once (`DatacenterHints`).
 */
export function keepHints(
  hints: Pick<Hints, 'keep'>,
  { view, row, partition, missed, holding }: MissedWrite,
  cell: Buffer,
  at: number,
  rest?: readonly Buffer[],
): void {
  // A replica that is still copying the partition needs no hint, because its data is compared with
  // that of the other replicas before it serves reads.
  const copier = row.move?.stage === 'copying' ? row.move.joiner : -1
  const wants = (seat: number) =>
    seat !== view.ownIndex && seat !== copier && view.memberAt(seat) !== undefined
  let left = missed
  if (view.hasDatacenters) {
    for (const [name, replicas] of remoteReplicasOf(view, row).byDatacenter) {
      if ((replicas & holding) !== 0 || !seatsAmong(row, replicas & missed).some(wants)) continue
      hints.keep(hintIdOf(view, name), partition, cell, at, rest)
      left &= ~replicas
    }
  }
  for (const seat of seatsAmong(row, left)) {
    if (wants(seat)) hints.keep(view.map.seats[seat]!, partition, cell, at, rest)
  }
}

/** Begins the id for a datacenter's hints. It cannot clash with member ids, which are UUIDs. */
export const DATACENTER_ID_PREFIX = 'datacenter-'

const HINT_IDS = new WeakMap<ClusterView, ReadonlyMap<string, string>>()

/**
 * Maps each datacenter's name to the id under which its hints are kept. The id contains a hash of
 * the name, because it names a directory, and file systems differ in which names they tell apart.
 */
export function hintIdsOf(view: ClusterView): ReadonlyMap<string, string> {
  const known = HINT_IDS.get(view)
  if (known !== undefined) return known
  const names = new Set(view.everyone.map((seat) => view.datacenterOf(seat)!))
  const idOf = (name: string) =>
    DATACENTER_ID_PREFIX + sha256Of(Buffer.from(name)).toString('hex', 0, 16)
  const ids = new Map([...names].map((name) => [name, idOf(name)]))
  HINT_IDS.set(view, ids)
  return ids
}

function hintIdOf(view: ClusterView, datacenter: string): string {
  return hintIdsOf(view).get(datacenter)!
}
