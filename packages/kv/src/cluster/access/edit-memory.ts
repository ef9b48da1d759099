/**
 * Remembers the ids of edits after the cluster map has dropped them (see `edit-once.ts`). A script
 * that adds many users fills the map's list within a second, while an attempt can be late for as
 * long as its call's timeout. Every node keeps these ids, because any node may become the leader.
 *
 * A node can still lack an id: it has restarted, has missed maps, or has seen too many edits. So it
 * tracks `completeAfter`, the epoch after which it knows every id. An edit's id can be recorded
 * only after the edit's `sinceEpoch`. If `sinceEpoch` is before `completeAfter`, an attempt may
 * have been decided already, and the edit is *stale*.
 *
 * A stale edit is not applied. The leader records that before it answers (`recordStale`). Otherwise
 * the next leader, with a longer memory, could apply a late attempt after the caller has gone on.
 *
 * A longer list in the map was rejected: each edit writes the whole list to every member's disk.
 */
import { CassioError, type ClusterMap, type EditId, type MapChange } from '@cassiopeia/protocol'
import { EDITS_KEPT, hasEdit, inverted, withEdit } from './edit-once'

/** A voter decides far fewer edits within a call's usual timeout. The ids take about 1 MiB. */
export const EDITS_REMEMBERED = 16_384

/**
 * The error for a stale edit. `applied: 'none'` describes only this attempt, so a sender whose
 * earlier attempt was not answered reports 'unknown' instead.
 */
export class StaleEdit extends CassioError {
  constructor(readonly editId: Buffer) {
    const message =
      'the cluster has changed too often since this change began to tell if it was made'
    const advice = 'Check whether the change has taken effect, and repeat it if not.'
    super('CASSIO_STALE_MAP', message, { isFinal: true, advice })
  }
}

/** Returns the change after which every leader refuses the edit, unless the map says so already. */
export function recordStale({ epoch, access }: ClusterMap, edit: StaleEdit): MapChange | undefined {
  const id = { editId: staleId(edit.editId) }
  return hasEdit(access, id) ? undefined : { epoch, access: withEdit(access, id) }
}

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
   * @throws StaleEdit.
   */
  recall(map: ClusterMap, { editId, sinceEpoch }: Partial<EditId>): ClusterMap {
    // The leader's map may be far ahead of the one that its node has stored.
    this.note(map)
    const { access } = map
    if (access === undefined || !Buffer.isBuffer(editId)) return map
    const known = [{ editId }, inverted({ editId })].filter((id) => this.ids.has(textOf(id.editId)))
    if (known.length === 0) {
      const isTooOld = typeof sinceEpoch === 'number' && sinceEpoch < this.completeAfter
      if (isTooOld || this.ids.has(textOf(staleId(editId)))) throw new StaleEdit(editId)
    }
    const dropped = known.filter((id) => !hasEdit(access, id)).map((id) => id.editId)
    if (dropped.length === 0) return map
    return { ...map, access: { ...access, edits: [...dropped, ...(access.edits ?? [])] } }
  }
}

function textOf(id: Buffer): string {
  return id.toString('latin1')
}

/** The id that records a stale edit. A refusal's id would claim that no attempt has succeeded. */
function staleId(editId: Buffer): Buffer {
  return Buffer.from(editId.map((byte) => byte ^ 0x55))
}
