/**
 * The internal command that undoes a pop: `put-back KEY EXPIRY_MS PLACE ITEM…`. Only nodes send it,
 * when they forward the change.
 *
 * LPUSH and ZADD cannot do this job. The quota would refuse them, and a key that they create gets
 * the keyspace's time to live instead of its former one.
 */
import { smallSortedSet as sorted } from '@cassiopeia/collections'
import { despiteQuota, type KeyOperation } from '@cassiopeia/kv'
import { parseScore } from '../../arguments/data-arguments'
import type { Words } from '../../forwarding'
import type { Reply } from '../../protocol/reply'
import { pushing } from '../lists/list-operations'
import { changingSorted } from '../sorted-sets/sorted-set-operations'

export const PUT_BACK = 'put-back'

/** A side of a list, or a sorted set. */
export type Place = 'left' | 'right' | 'sorted'

/** What a pop has taken, in the order in which it must be added again. */
export interface Taken {
  readonly place: Place
  /** Each item is an element of a list, or a score and a member. */
  readonly items: readonly Words[]
}

/** @param expiryMs The key's expiry time before the pop. It applies if the key no longer exists. */
export function putBackArguments(key: Buffer, expiryMs: number, { place, items }: Taken): Words {
  return [key, Buffer.from(`${expiryMs}`), Buffer.from(place), ...items.flat()]
}

/** Returns the command's change of its key. */
export function puttingBack([, expiry, where, ...words]: Words): KeyOperation<Reply> {
  const expiryMs = Number(expiry!.toString())
  const place = where!.toString() as Place
  const add = place === 'sorted' ? addingMissing(words) : pushing(place, words)
  return despiteQuota((found) => {
    const effect = add(found)
    if (found !== undefined || !effect.next) return effect
    return { ...effect, next: { ...effect.next, expiryMs } }
  })
}

/** Adds members to a sorted set, unless another client has added them meanwhile. */
function addingMissing(words: Words): KeyOperation<Reply> {
  const entries = Array.from({ length: words.length / 2 }, (_, i) => ({
    score: parseScore(words[2 * i]!),
    member: words[2 * i + 1]!,
  }))
  return changingSorted(
    (present) => sorted.zadd(present, entries, { nx: true }),
    () => null,
  )
}
