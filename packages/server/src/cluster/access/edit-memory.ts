/**
 * Remembers the ids of edits after the cluster map has dropped them (see `edit-once.ts`). A script
 * that adds many users fills the map's list within a second, while an attempt can be late for as
 * long as its call's timeout. Every node keeps these ids, because any node may become the leader.
 *
 * A node can still lack an id: it has restarted, has missed maps, or has seen too many edits. So it
 * tracks the epoch after which it knows every id. An edit is recorded only after its `sinceEpoch`.
 * If that epoch is older, the attempt may have been decided before, and is not applied.
 *
 * A longer list in the map was rejected: each edit writes the whole list to every member's disk.
 */
import { CassioError, type ClusterMap, type EditId } from '@cassiopeia/protocol'
import { EDITS_KEPT, hasEdit, inverted } from './edit-once'

/** A voter decides far fewer edits within a call's usual timeout. The ids take about 1 MiB. */
export const EDITS_REMEMBERED = 16_384

export class EditMemory {
  /** In the order of their edits, each with the epoch of the first noted map that listed it. */
  private readonly ids = new Map<string, number>()
  private notedEpoch = 0
  private noted: readonly Buffer[] | undefined
  /** `ids` has every id that was recorded after this epoch. */
  private completeAfter = 0

  /** Call this with each new map. */
  note({ epoch, access }: ClusterMap): void {
    const { ids, notedEpoch } = this
    if (epoch <= notedEpoch) return
    this.notedEpoch = epoch
    if (access?.edits === undefined || access.edits === this.noted) return
    this.noted = access.edits
    // An epoch adds at most one id, so a full list has all ids after this epoch.
    const listedAfter = access.edits.length < EDITS_KEPT ? 0 : epoch - EDITS_KEPT
    if (listedAfter > notedEpoch) this.completeAfter = listedAfter
    for (const id of access.edits.map(textOf)) if (!ids.has(id)) ids.set(id, epoch)
    for (const [oldest, itsEpoch] of ids) {
      if (ids.size <= EDITS_REMEMBERED) break
      ids.delete(oldest)
      this.completeAfter = Math.max(this.completeAfter, itsEpoch)
    }
  }

  /**
   * Returns the map by which to judge an attempt. If an earlier attempt was recorded, the result
   * lists that outcome again. Its list may then be too long, but `withEdit` shortens it.
   * @throws CassioError CASSIO_REFUSED with an unknown outcome, if the id may have been forgotten.
   */
  recall(map: ClusterMap, { editId, sinceEpoch }: Partial<EditId>): ClusterMap {
    // The leader's map may be far ahead of the one that its node has stored.
    this.note(map)
    const { access } = map
    if (access === undefined || !Buffer.isBuffer(editId)) return map
    const known = [{ editId }, inverted({ editId })].filter((id) => this.ids.has(textOf(id.editId)))
    if (known.length === 0 && typeof sinceEpoch === 'number' && sinceEpoch < this.completeAfter) {
      throw overtaken()
    }
    const dropped = known.filter((id) => !hasEdit(access, id)).map((id) => id.editId)
    if (dropped.length === 0) return map
    return { ...map, access: { ...access, edits: [...dropped, ...(access.edits ?? [])] } }
  }
}

function textOf(id: Buffer): string {
  return id.toString('latin1')
}

function overtaken(): CassioError {
  const message = 'too many changes have overtaken this one to tell whether it was made'
  const advice = 'Check whether it has taken effect, and repeat it if not.'
  return new CassioError('CASSIO_REFUSED', message, { applied: 'unknown', advice })
}
