import { smallIntegerIn } from '@cassiopeia/protocol'
import type { RequestReader } from './request-reader'

/** The commands that can take the fast path, `KeyRequests`. */
export type PlainName = 'get' | 'set' | 'setex'

export type Request = Pick<RequestReader, 'source' | 'starts' | 'ends' | 'count'>

const GET = 0x676574
const SET = 0x736574
const EX = 0x6578
const PX = 0x7078
/** OR-ing this bit turns an ASCII letter into lower case, and no other byte into a letter. */
const LOWER = 0x20
/** The fast path's maximum time to live. Only the general path caps the expiry time. */
const TTL_MAX = 1e9

/** Returns the command's name if it can take the fast path. Compares bytes, to avoid a string. */
export function plainNameOf({ source, starts, ends }: Request): PlainName | undefined {
  const at = starts[0]!
  const length = ends[0]! - at
  if (length === 3) {
    const name = threeLetters(source, at)
    return name === GET ? 'get' : name === SET ? 'set' : undefined
  }
  const isSetex = length === 5 && threeLetters(source, at) === SET
  return isSetex && twoLetters(source, at + 3) === EX ? 'setex' : undefined
}

/**
 * Returns the time to live of `SET key value EX n`, `SET key value PX n` or `SETEX key n value`.
 * It is 0 for other options, and for numbers that are invalid or unusually large.
 */
export function plainTtlMs(name: 'set' | 'setex', request: Request): number {
  const { source, starts, ends, count } = request
  if (name === 'setex') return count === 4 ? ttlAt(request, 2) * 1_000 : 0
  if (count !== 5 || ends[3]! - starts[3]! !== 2) return 0
  const unit = twoLetters(source, starts[3]!)
  return unit === EX ? ttlAt(request, 4) * 1_000 : unit === PX ? ttlAt(request, 4) : 0
}

function ttlAt({ source, starts, ends }: Request, index: number): number {
  const ttl = smallIntegerIn(source, starts[index]!, ends[index]!) ?? 0
  return ttl > 0 && ttl <= TTL_MAX ? ttl : 0
}

function twoLetters(source: Buffer, at: number): number {
  return ((source[at]! | LOWER) << 8) | source[at + 1]! | LOWER
}

function threeLetters(source: Buffer, at: number): number {
  return (twoLetters(source, at) << 8) | source[at + 2]! | LOWER
}
