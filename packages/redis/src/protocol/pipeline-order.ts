import type { Request } from './plain-request'
import { Ordering } from './reply-order'

/**
 * Decides which commands of a pipeline keep their place among commands on other keys. Redis runs
 * them all one after the other. Here each would then cost its own round trips, so by default only
 * the commands that programs synchronize with do, like a processor's acquire and release:
 *
 * - A conditional write may take a lock. The commands after it wait for it.
 * - A delete may free a lock, and a push may hand over a job. They wait for the commands before.
 *
 * Scripts, EXEC and commands on several keys do both: see `Command.hashOf`. PUBLISH waits by
 * `ReplyWriter.afterKeys`.
 */

const CONDITIONAL = 'setnx msetnx hsetnx getset xclaim xautoclaim'
const DELETES = `del unlink hdel srem lrem ltrim xdel xtrim xack
  zrem zremrangebyrank zremrangebyscore zremrangebylex`
/** These add to the types on which a worker can block. */
const PUSHES = 'lpush rpush zadd xadd'
/** Deletes and pushes that are also conditional. */
const BOTH = 'getdel lpop rpop spop zpopmin zpopmax lpushx rpushx linsert'

const BY_NAME: ReadonlyMap<string, Ordering> = new Map([
  ...named(CONDITIONAL, Ordering.beforeLater),
  ...named(`${DELETES} ${PUSHES}`, Ordering.afterEarlier),
  ...named(BOTH, Ordering.full),
])

/** For commands that an option makes conditional: the words that may be options, as [from, to). */
const OPTION_WORDS = new Map<string, readonly [number, number]>([
  ...named('set expire pexpire expireat pexpireat', [3, Number.POSITIVE_INFINITY] as const),
  // Only CH and INCR can precede a condition. A member with such a name only costs time.
  ['zadd', [2, 5]],
])
const CONDITION = /^(nx|xx|gt|lt|ifeq|get)$/i
const CONDITION_BYTES_MAX = 'ifeq'.length

function named<Value>(names: string, value: Value): (readonly [string, Value])[] {
  return names.split(/\s+/).map((name) => [name, value])
}

export function orderingOf(name: string, request: Request): Ordering {
  const ordering = BY_NAME.get(name) ?? Ordering.byKey
  const words = OPTION_WORDS.get(name)
  if (words === undefined || !hasCondition(request, words)) return ordering
  return (ordering | Ordering.beforeLater) as Ordering
}

function hasCondition(
  { source, starts, ends, count }: Request,
  [from, to]: readonly [number, number],
): boolean {
  for (let i = from; i < Math.min(to, count); i += 1) {
    if (ends[i]! - starts[i]! > CONDITION_BYTES_MAX) continue
    if (CONDITION.test(source.toString('latin1', starts[i], ends[i]))) return true
  }
  return false
}
