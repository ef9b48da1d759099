import type { CopyTarget } from '../common/client'
import type { CopiedKeys } from './copied-keys'
import type { RedisSource } from './source'

/** How many keys are looked up in Redis at a time. */
const BATCH_KEYS = 1_000
/** Fewer missing keys than this count as ordinary deletions, not as data lost by Redis. */
const LOST_MIN = 100

export interface DeletionSearch {
  readonly source: RedisSource
  readonly target: CopyTarget
  readonly copied: CopiedKeys
  readonly prefix: string
  readonly isCancelled: () => boolean
  readonly retry: <Result>(call: () => Promise<Result>) => Promise<Result>
}

export interface Missing {
  /** How many of the cluster's keys were copied from Redis. */
  readonly copied: number
  /** How many of the copied keys Redis no longer has. */
  readonly gone: number
}

/** Finds the keys that an import has copied to the cluster, and that Redis no longer has. */
export async function findDeleted(
  { source, target, copied, prefix, isCancelled, retry }: DeletionSearch,
  onDeleted: (key: Buffer) => void,
): Promise<Missing> {
  const found = { copied: 0, gone: 0 }
  let after: Buffer | undefined
  let asked: Buffer[] = []
  const check = async (last: Buffer | undefined) => {
    const keys = asked
    const areThere = await retry(() => Promise.all(keys.map((key) => source.has(key))))
    const gone = keys.filter((_, i) => !areThere[i])
    for (const key of gone) onDeleted(key)
    found.copied += keys.length
    found.gone += gone.length
    asked = []
    after = last
  }
  await retry(async () => {
    asked = []
    const from = after === undefined ? {} : { after }
    for await (const name of target.keys({ keyEncoding: 'buffer', prefix, ...from })) {
      if (isCancelled()) return
      const key = name.subarray(Buffer.byteLength(prefix))
      if (copied.has(key)) asked.push(key)
      if (asked.length >= BATCH_KEYS) await check(name)
    }
    await check(undefined)
  })
  return found
}

/**
 * Whether so many keys are gone that Redis was probably emptied, or restarted without its data. The
 * cluster may then have the only copy, so these keys must not be deleted there.
 */
export function hasLostItsData({ copied, gone }: Missing): boolean {
  return gone >= LOST_MIN && gone > copied / 2
}
