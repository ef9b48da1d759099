import {
  CassioError,
  EVERY_KEYSPACE,
  featureLevelOf,
  type NodeStatus,
  type Permissions,
} from '@cassiopeia/protocol'
import type { SavedPoint } from '../repository/saved-point'
import type { RestoredKeyspaces } from './restored-keyspaces'
import { accessOf } from './saved-users'

/** Checks that run before a restore writes anything. Pure. */

const MIB = 1024 * 1024

/** The caller, as the target cluster sees it. */
export interface Caller {
  readonly permissions: Permissions
  /** Whether the cluster has no secret, and so serves everyone. */
  readonly isOpen: boolean
}

/** @throws CassioError CASSIO_FORBIDDEN. */
export function checkGrants({ permissions }: Caller, prefix: Buffer): void {
  const mayWrite = permissions.mayRead(prefix) && permissions.mayWrite(prefix)
  if (mayWrite && (prefix.length > 0 || permissions.has('write-files'))) return
  const message =
    prefix.length > 0
      ? 'a restore needs the grant write for its whole prefix'
      : "a restore of everything needs the grants write '' and files"
  const advice = 'Log in with the secret, or choose a --prefix that `cassio whoami` lists.'
  throw new CassioError('CASSIO_FORBIDDEN', message, { advice })
}

/** @throws CassioError CASSIO_FORBIDDEN. */
export function checkKeyspaceGrants(
  { permissions }: Caller,
  keyspaces: Pick<RestoredKeyspaces, 'all' | 'changesMap'>,
  prefix: Buffer,
): void {
  const advice = 'Log in with --secret-file, or restore one keyspace with --keyspace NAME.'
  for (const { name, id = EVERY_KEYSPACE } of keyspaces.all.values()) {
    const own = permissions.inKeyspace(id)
    if (own.mayRead(prefix) && own.mayWrite(prefix)) continue
    const message = `the restore needs the grant write for all its keys in the keyspace ${name}`
    throw new CassioError('CASSIO_FORBIDDEN', message, { advice })
  }
  if (!keyspaces.changesMap || permissions.has('members')) return
  const message = "the restore changes a keyspace's settings, which needs the grant members"
  throw new CassioError('CASSIO_FORBIDDEN', message, { advice: 'Log in with --secret-file.' })
}

/** @throws CassioError CASSIO_REFUSED; CASSIO_FORBIDDEN. */
export function checkMayRestoreUsers({ permissions, isOpen }: Caller, point: SavedPoint): void {
  const { length } = accessOf(point).users
  const has = `the backup has ${length === 1 ? '1 user' : `${length} users`}`
  if (isOpen) {
    const message = `${has}, but this cluster has no secret: it would serve their data to everyone`
    const advice = 'Start its nodes with --secret-file. To restore only the data: --skip-users'
    throw new CassioError('CASSIO_REFUSED', message, { advice })
  }
  if (permissions.isRoot) return
  const advice = 'Log in with --secret-file. To restore only the data: --skip-users'
  throw new CassioError('CASSIO_FORBIDDEN', `${has}, and only root may restore users`, { advice })
}

/** @throws CassioError CASSIO_FORBIDDEN. */
export function checkMayLinkFiles({ permissions }: Caller, point: SavedPoint): void {
  if (permissions.isRoot || !point.hasFilesInPlace) return
  const message = 'the backup has left files in a bucket, and only root may point nodes to one'
  throw new CassioError('CASSIO_FORBIDDEN', message, { advice: 'Log in with --secret-file.' })
}

/** @throws CassioError CASSIO_REFUSED. */
export function checkLevel(map: { readonly featureLevel?: number }, point: SavedPoint): void {
  const level = featureLevelOf(map)
  if (level >= point.featureLevel) return
  const message = `the backup needs feature level ${point.featureLevel}; the cluster has ${level}`
  const advice = 'cassio status names the members that hold the level back.'
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}

/**
 * Finds a machine whose share of `bytes` exceeds its free space.
 * @returns the error for the user; undefined if all that have reported their space have enough.
 */
export function lackOfSpace(
  { members, machines, partitionBits }: Pick<NodeStatus, 'members' | 'machines' | 'partitionBits'>,
  bytes: number,
): CassioError | undefined {
  for (const { address, partitions, load } of machines ?? members) {
    const needed = (bytes * partitions) / 2 ** partitionBits
    const free = load?.freeBytes ?? Number.POSITIVE_INFINITY
    if (needed <= free) continue
    const message =
      `${address} would get ${Math.ceil(needed / MIB)} MiB, ` +
      `and its disk has ${Math.floor(free / MIB)} MiB free`
    const advice =
      'Enlarge the disks, or add nodes. If the data compresses well, try it with --ignore-space.'
    return new CassioError('CASSIO_DISK_FULL', message, { advice })
  }
  return undefined
}
