import { BoundedMap } from '@cassiopeia/protocol'
import type { RespVersion } from './protocol/reply'

/** Commands that read many elements. A reply depends only on the arguments and the key's value. */
const COMMANDS: ReadonlySet<string> = new Set([
  ...['lrange', 'hgetall', 'hkeys', 'hvals', 'smembers', 'xrange', 'xrevrange'],
  ...['zrange', 'zrangebyscore', 'zrangebylex', 'zrevrange', 'zrevrangebyscore', 'zrevrangebylex'],
])
/** The memory budget for all cached replies. */
export const KNOWN_BYTES_MAX: number = 4 * 1024 * 1024
/** One cached reply with its cache key may take at most this share of the budget. */
const REPLY_SHARE = 1 / 16
/**
 * Each cached stamp and reply counts as at least this many bytes. A small buffer is a slice of
 * Node's buffer pool, and may keep this much memory alive.
 */
const REPLY_BYTES_MIN = 8 * 1024

interface KnownReply {
  readonly stamp: Buffer
  readonly encoded: Buffer
  readonly bytes: number
}

/**
 * Caches replies to reads of large collections. Between two changes, many clients ask for the same
 * page of a timeline or a ranking. Without the cache, each would read one cell per element.
 *
 * A read still fetches the collection's header, at the client's consistency level. Every change of
 * an element gives the header a new stamp, so a reply is valid while the stamp is the same. Pure.
 */
export class KnownReplies {
  private readonly replies: BoundedMap<KnownReply>

  /** @param bytesMax With 0 no reply is kept. */
  constructor(private readonly bytesMax: number) {
    this.replies = new BoundedMap({ weightMax: bytesMax, weigh: ({ bytes }) => bytes })
  }

  covers(command: string): boolean {
    return this.bytesMax > 0 && COMMANDS.has(command)
  }

  /** Returns the cache key of a request; undefined if its reply is never cached. */
  nameOf(command: string, args: readonly Buffer[], version: RespVersion): string | undefined {
    if (!this.covers(command)) return undefined
    let name = `${version} ${command}`
    for (const arg of args) name += ` ${arg.length} ${arg.toString('latin1')}`
    return name
  }

  /** Returns the cached reply, if it was made when the collection's header had this stamp. */
  get(name: string, stamp: Buffer): Buffer | undefined {
    const known = this.replies.get(name)
    return known?.stamp.equals(stamp) === true ? known.encoded : undefined
  }

  /** @param encoded A reply whose elements were read at QUORUM. Do not modify it afterwards. */
  keep(name: string, stamp: Buffer, encoded: Buffer): void {
    this.replies.delete(name)
    if (name.length + encoded.length > this.bytesMax * REPLY_SHARE) return
    const bytes = name.length + Math.max(encoded.length, REPLY_BYTES_MIN) + REPLY_BYTES_MIN
    this.replies.set(name, { stamp, encoded, bytes })
  }
}
