import { BoundedMap } from '@cassiopeia/protocol'
import type { RespVersion } from './protocol/reply'

/** Commands that read many elements, and whose reply depends only on their words and the key. */
const COMMANDS: ReadonlySet<string> = new Set([
  ...['lrange', 'hgetall', 'hkeys', 'hvals', 'smembers', 'xrange', 'xrevrange'],
  ...['zrange', 'zrangebyscore', 'zrangebylex', 'zrevrange', 'zrevrangebyscore', 'zrevrangebylex'],
])
/** The memory for all replies. */
export const KNOWN_BYTES_MAX: number = 4 * 1024 * 1024
/** One reply and its name take at most this share of it. */
const REPLY_SHARE = 1 / 16
/** A stamp or a small reply is a part of Node's pool, and may keep this much of it. */
const REPLY_BYTES_MIN = 8 * 1024

interface KnownReply {
  readonly stamp: Buffer
  readonly encoded: Buffer
  readonly bytes: number
}

/**
 * The latest replies to reads of large collections. Many clients ask for the same page of a
 * timeline or a ranking between two changes, and each would read a cell for each element.
 *
 * Such a read still reads the header at its level. Every change of an element gives the header a
 * new stamp, so the reply holds as long as that stamp is found. Pure.
 */
export class KnownReplies {
  private readonly replies: BoundedMap<KnownReply>

  /** @param bytesMax With 0 no reply is kept. */
  constructor(private readonly bytesMax: number) {
    this.replies = new BoundedMap({ weightMax: bytesMax, weigh: ({ bytes }) => bytes })
  }

  /** Whether replies to this command may be kept. */
  covers(command: string): boolean {
    return this.bytesMax > 0 && COMMANDS.has(command)
  }

  /** Returns the name of a request; undefined if its reply is never kept. */
  nameOf(command: string, args: readonly Buffer[], version: RespVersion): string | undefined {
    if (!this.covers(command)) return undefined
    let name = `${version} ${command}`
    for (const arg of args) name += ` ${arg.length} ${arg.toString('latin1')}`
    return name
  }

  /** Returns the encoded reply for the version of the key that has this stamp. */
  get(name: string, stamp: Buffer): Buffer | undefined {
    const known = this.replies.get(name)
    return known?.stamp.equals(stamp) === true ? known.encoded : undefined
  }

  /** @param encoded Its elements were read at QUORUM. It must not be changed afterwards. */
  keep(name: string, stamp: Buffer, encoded: Buffer): void {
    this.replies.delete(name)
    if (name.length + encoded.length > this.bytesMax * REPLY_SHARE) return
    const bytes = name.length + Math.max(encoded.length, REPLY_BYTES_MIN) + REPLY_BYTES_MIN
    this.replies.set(name, { stamp, encoded, bytes })
  }
}
