import { type AccessEdit, type ClusterAccess, type EditId, NO_USERS } from '@cassiopeia/protocol'
import { type EditContext, type EditResult, editAccess, type HashedPassword } from './edit-access'

/**
 * The rule that an edit takes effect once.
 *
 * Clients and nodes send an edit again when its answer is late, and the first attempt may still be
 * on its way. It can then reach the leader after the caller's next edit: a grant would return after
 * its revocation was confirmed. So the map keeps the ids of the latest edits. An answer is given
 * only for a map that has the edit's id, and every later attempt finds the id there.
 *
 * An edit without an answer has no id there. The leader proposes it only until its deadline.
 *
 * An edit that changes nothing is recorded too, since its other attempt could change something
 * later. The exception is a map without `access`, which nodes of earlier releases can still read.
 */

/** A late attempt is recognised unless this many edits have overtaken it. The ids take 2.5 KiB. */
export const EDITS_KEPT = 256

/**
 * Applies an edit unless that was done before. Pure.
 * @returns undefined if there is nothing to propose.
 * @throws as `editAccess`.
 */
export function editOnce(
  before: ClusterAccess | undefined,
  edit: AccessEdit<HashedPassword> & EditId,
  context: EditContext,
): EditResult | undefined {
  if (hasEdit(before, edit)) return undefined
  const { access, changed } = editAccess(before ?? NO_USERS, edit, context)
  if (before === undefined && changed === 0) return undefined
  return { access: { ...access, edits: withEdit(before, edit).edits }, changed }
}

export function hasEdit(access: ClusterAccess | undefined, { editId }: EditId): boolean {
  return access?.edits?.some((id) => id.equals(editId)) === true
}

/** Records an edit. Those of keyspaces are in the same list as those of users. */
export function withEdit(
  access: ClusterAccess | undefined,
  { editId }: EditId,
): ClusterAccess & { readonly edits: readonly Buffer[] } {
  return { ...(access ?? NO_USERS), edits: [...(access?.edits ?? []), editId].slice(-EDITS_KEPT) }
}
