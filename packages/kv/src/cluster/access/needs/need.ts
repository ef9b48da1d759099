import { type Ability, isPrivilege, type Permissions } from '@cassiopeia/protocol'

/** The permission that a request needs. This folder has one table of needs for each protocol. */
export type Need =
  /** No login is needed. */
  | 'anyone'
  /** Any user. If the answer contains keys, it contains only those that the caller may read. */
  | 'login'
  | KeyNeed
  /** A grant for the channel that the request names. */
  | 'channel'
  /** A grant that is not limited to a prefix. */
  | 'read-all'
  | 'write-all'
  | Ability
  /** Only the root user, whose password is the cluster's secret. */
  | 'root'

/** A grant for each key that the request names. 'update' means both 'read' and 'write'. */
export type KeyNeed = 'read' | 'write' | 'update'

/**
 * Whether the permissions meet a need. A need for keys or channels counts as met here, because it
 * is checked later, when their names are known.
 */
export function isMet(need: Need, permissions: Permissions): boolean {
  switch (need) {
    case 'anyone':
    case 'login':
    case 'read':
    case 'write':
    case 'update':
    case 'channel':
      return true
    case 'read-all':
      return permissions.read.isAll
    case 'write-all':
      return permissions.read.isAll && permissions.write.isAll
    case 'root':
      return permissions.isRoot
    default:
      return permissions.has(need)
  }
}

/** Returns what to type after `cassio grant USER`; undefined if no grant meets the need. */
export function grantFor(need: Need): string | undefined {
  if (need === 'read' || need === 'write') return `${need} PREFIX`
  if (need === 'update') return 'write PREFIX'
  if (need === 'channel') return 'channels PREFIX'
  if (need === 'read-all') return "read ''"
  if (need === 'write-all') return "write ''"
  if (need === 'read-files' || need === 'write-files') return 'files'
  return isPrivilege(need) ? need : undefined
}
