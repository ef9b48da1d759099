import type { ClusterMap, EditId } from '@cassiopeia/protocol'
import { hasEdit, inverted } from './edit-once'

/** A voter decides far fewer edits within a call's usual timeout. The ids take about 1 MiB. */
export const EDITS_REMEMBERED = 16_384

/**
 * Remembers the ids of edits after the cluster map has dropped them (see `edit-once.ts`). A script
 * that adds many users fills the map's list within a second, while an attempt can be late for as
 * long as its call's timeout. Every node keeps these ids, because any node may become the leader.
 *
 * A longer list in the map was rejected: each edit writes the whole list to every member's disk.
 */
export class EditMemory {
  /** In the order of their edits. */
  private readonly ids = new Set<string>()
  private noted: readonly Buffer[] | undefined

  /** Call this with each new map. */
  note({ access }: ClusterMap): void {
    const { ids } = this
    if (access?.edits === undefined || access.edits === this.noted) return
    this.noted = access.edits
    for (const id of access.edits) ids.add(textOf(id))
    for (const oldest of ids) {
      if (ids.size <= EDITS_REMEMBERED) break
      ids.delete(oldest)
    }
  }

  /**
   * Returns the map by which to judge an attempt. If an earlier attempt was recorded, the result
   * lists that outcome again. Its list may then be too long, but `withEdit` shortens it.
   */
  recall(map: ClusterMap, { editId }: Partial<EditId>): ClusterMap {
    // The leader's map may be far ahead of the one that its node has stored.
    this.note(map)
    const { access } = map
    if (access === undefined || !Buffer.isBuffer(editId)) return map
    const dropped = [{ editId }, inverted({ editId })]
      .filter((id) => this.ids.has(textOf(id.editId)) && !hasEdit(access, id))
      .map((id) => id.editId)
    if (dropped.length === 0) return map
    return { ...map, access: { ...access, edits: [...dropped, ...(access.edits ?? [])] } }
  }
}

function textOf(id: Buffer): string {
  return id.toString('latin1')
}
