import type { CreateKeyspaceOptions } from '@cassiopeia/client'
import { CassioError, DEFAULT_KEYSPACE, hasHashTags, type Keyspace } from '@cassiopeia/protocol'
import type { Moment } from '../cells/cell-source'
import type { DatacenterNames, Replicas } from './fit-replicas'

/** Decides into which keyspace of the cluster each keyspace of a backup is restored. Pure. */

export interface KeyspaceChoice {
  /** Restores only the keyspace with this name, and no users. */
  readonly keyspace?: string | undefined
  /** Restores `keyspace` under this name instead. */
  readonly as?: string | undefined
  /** The replication of the keyspaces that the restore creates. Default: as saved. */
  readonly replicas?: Replicas | undefined
  /** The names that the backup's datacenters have in the cluster, where they differ. */
  readonly datacenterNames?: DatacenterNames | undefined
}

/** A keyspace of the backup, and its name in the cluster. */
export interface Route {
  /** Undefined for the backup's default keyspace. */
  readonly saved: Keyspace | undefined
  readonly name: string
  /** Set if the backup has only the keyspace's settings, and none of its keys. */
  readonly isLacking?: boolean
}

/** Identifies the keyspaces that a restore writes. It is saved with the restore's position. */
export interface KeyspacesMark {
  /** A hash of their ids. If a keyspace was recreated since, the saved position is void. */
  readonly ids: string
  /** The numbers, in the backup, of the keyspaces that the restore has created. */
  readonly created: readonly number[]
}

/**
 * @returns undefined for the default keyspace.
 * @throws CassioError CASSIO_NO_KEYSPACE, which lists the backup's keyspaces.
 */
export function savedKeyspace(point: Moment, name: string): Keyspace | undefined {
  const { keyspaces = [], only = name } = point
  if (only !== name) throw hasOnly(only)
  const found = keyspaces.find((each) => each.name === name)
  if (found !== undefined || name === DEFAULT_KEYSPACE) return found
  const names = [DEFAULT_KEYSPACE, ...keyspaces.map((each) => each.name)].join(', ')
  const message = `the restore point has no keyspace ${JSON.stringify(name)}; it has: ${names}`
  const advice =
    'cassio backups ADDRESS shows the keyspaces of each restore point. Choose one with --at.'
  if (point.lacking?.some((each) => each.name === name)) {
    const lacks = `the restore point lacks the keyspace ${name}: too many of its replicas were down`
    throw new CassioError('CASSIO_NO_KEYSPACE', lacks, { advice })
  }
  throw new CassioError('CASSIO_NO_KEYSPACE', message, { advice })
}

/** @throws as `savedKeyspace`. */
export function routesOf(point: Moment, { keyspace, as }: KeyspaceChoice): Route[] {
  if (keyspace !== undefined) {
    return [{ saved: savedKeyspace(point, keyspace), name: as ?? keyspace }]
  }
  if (point.only !== undefined) throw hasOnly(point.only)
  const others = (point.keyspaces ?? []).map((saved) => ({ saved, name: saved.name }))
  const lacking = (point.lacking ?? []).map((saved) => ({
    saved,
    name: saved.name,
    isLacking: true,
  }))
  return [{ saved: undefined, name: DEFAULT_KEYSPACE }, ...others, ...lacking]
}

function hasOnly(name: string): CassioError {
  const advice = `To restore that one, give --keyspace ${name}.`
  return new CassioError('CASSIO_NO_KEYSPACE', `the restore point has only the keyspace ${name}`, {
    advice,
  })
}

/** Returns the options to create a keyspace as it was saved, but without its quota. */
export function creationOf(
  { saved }: Route,
  replicas: Replicas | undefined,
): CreateKeyspaceOptions {
  if (saved === undefined) return { ...replicas }
  const { id, level, ttlMs } = saved
  return { ...replicas, level, ttlMs, hashTags: hasHashTags(id) }
}
