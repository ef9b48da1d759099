import { type AccessEdit, type ClusterAccess, type EditId, NO_USERS } from '@cassiopeia/protocol'
import { type EditContext, type EditResult, editAccess, type HashedPassword } from './edit-access'

/**
 * Makes each edit of users or keyspaces take effect at most once.
 *
 * Clients and nodes resend an edit when its answer is late, while the first attempt may still be on
 * its way. That attempt can reach the Raft leader after the caller's next edit: a grant would come
 * back after its revocation was confirmed. So the cluster map keeps the ids of the latest edits. An
 * edit is answered only once the map has its id, and every later attempt finds the id there.
 *
 * If an edit was never answered, the map may lack its id. The caller may still go on to its next
 * edit once its deadline has passed. So the leader does not propose an edit after that deadline.
 *
 * An edit that changes nothing is recorded too, since another attempt of it could change something
 * later. There is one exception: if the map has no `access` field yet, such an edit does not add
 * the field, so that earlier releases can still read the map.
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

/** Records an edit's id. Edits of keyspaces and edits of users share one list. */
export function withEdit(
  access: ClusterAccess | undefined,
  { editId }: EditId,
): ClusterAccess & { readonly edits: readonly Buffer[] } {
  return { ...(access ?? NO_USERS), edits: [...(access?.edits ?? []), editId].slice(-EDITS_KEPT) }
}
