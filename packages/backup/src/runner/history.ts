import type { CassioClient } from '@cassiopeia/client'
import { HISTORY_KEY_PREFIX } from '@cassiopeia/protocol'
import type { PointName } from '../repository/names'

/**
 * Notes each point (backup) in the cluster's own data, so that a cluster recognizes its backups:
 * see `lineage.ts`. Each chain (a full backup with its increments) has a key, whose value lists the
 * ids of the chain's last points. An id is the random suffix of a point's name. The functions here
 * do not retry, but may safely be called again.
 *
 * @see docs/internals/formats/backup.md
 */

const ID_DIGITS = 8
/**
 * The most points that a key lists. Only the repository's last point is ever looked up. But later
 * points may have been noted, if a run then failed or the repository was reset to an older copy.
 */
const POINTS_MAX = 64
/** The key of a chain stays for this long after a point of a later chain was noted. */
const KEPT_MS = 7 * 86_400_000
/** Explicit, because the client's default consistency level could be lower. */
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

/** The key omits the chain's parent folder, so that the folder can be moved or renamed. */
function keyOf(chain: string): Buffer {
  return Buffer.concat([HISTORY_KEY_PREFIX, Buffer.from(chain.slice(chain.indexOf('/') + 1))])
}

function idOf({ name }: PointName): string {
  return name.slice(-ID_DIGITS)
}

function idsIn(value: unknown): string[] {
  return typeof value === 'string' ? value.split(' ') : []
}
