import type { CassioClient } from '@cassiopeia/client'
import { HISTORY_KEY_PREFIX } from '@cassiopeia/protocol'
import type { PointName } from '../repository/names'

/**
 * The cluster's list of the points that were taken of it: see `lineage.ts`. Each chain has a key,
 * whose value has the random ends of the names of its last points. Each call makes one attempt, and
 * may be repeated.
 *
 * @see docs/internals/formats/backup.md
 */

const ID_DIGITS = 8
/**
 * Only a chain's last point is looked up. The others are kept for runs that failed after their
 * note, and for a repository that was put back from a copy.
 */
const POINTS_MAX = 64
/** The key of a chain stays for this long after a point of a later chain was noted. */
const KEPT_MS = 7 * 86_400_000
/** A client's own level could be a lower one. */
const QUORUM = Object.freeze({ consistency: 'QUORUM' } as const)

export async function hasNoted(client: CassioClient, point: PointName): Promise<boolean> {
  return idsIn(await client.get(keyOf(point.chain), QUORUM)).includes(idOf(point))
}

export async function note(client: CassioClient, point: PointName): Promise<void> {
  const id = idOf(point)
  await client.update(keyOf(point.chain), (before) =>
    [...idsIn(before).filter((each) => each !== id), id].slice(-POINTS_MAX).join(' '),
  )
}

export async function letExpire(client: CassioClient, chain: string): Promise<void> {
  await client.touch(keyOf(chain), { ttlMs: KEPT_MS })
}

/** It has the chain's own label, so a repository may be moved or its lines renamed. */
function keyOf(chain: string): Buffer {
  return Buffer.concat([HISTORY_KEY_PREFIX, Buffer.from(chain.slice(chain.indexOf('/') + 1))])
}

function idOf({ name }: PointName): string {
  return name.slice(-ID_DIGITS)
}

function idsIn(value: unknown): string[] {
  return typeof value === 'string' ? value.split(' ') : []
}
