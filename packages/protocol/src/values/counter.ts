import { ValueKind } from '../cells/cell'
import { CassioError } from '../common/errors'
import { pack, unpack } from './message-pack'
import type { GivenValue } from './value'

/** The parameters of an increment. `by`, `min` and `max` are integers, written in decimal. */
export interface CounterTerms {
  readonly by: string
  /** The kind of value to create if the key has none. */
  readonly kind: number
  /** Add only if the sum is at least `min` and at most `max`. Undefined: no bound. */
  readonly min?: string | undefined
  readonly max?: string | undefined
  /** The expiry for a number that has none yet, in milliseconds since the Unix epoch. */
  readonly expiryMs?: number | undefined
}

const INTEGER = /^-?(0|[1-9]\d{0,18})$/
const INTEGER_MIN = -(2n ** 63n)
const INTEGER_MAX = 2n ** 63n - 1n

/**
 * Adds to the value of a key; a key without a value counts as 0. The number keeps its kind: text
 * from Redis clients, MessagePack from the SDK.
 * @returns undefined when the sum would lie outside its bounds.
 * @throws CassioError CASSIO_INVALID when the value is not a whole number, or the sum does not fit
 *   in 64 bits.
 */
export function addToCounter(
  found: GivenValue | undefined,
  { by, kind, min, max, expiryMs = 0 }: CounterTerms,
): { readonly value: GivenValue; readonly sum: string } | undefined {
  const sum = (found === undefined ? 0n : integerOf(found)) + BigInt(by)
  if ((min !== undefined && sum < BigInt(min)) || (max !== undefined && sum > BigInt(max))) {
    return undefined
  }
  if (sum < INTEGER_MIN || sum > INTEGER_MAX) {
    throw new CassioError('CASSIO_INVALID', 'increment or decrement would overflow')
  }
  const value = {
    kind: (found?.kind ?? kind) as ValueKind,
    bytes: integerBytes(sum, found?.kind ?? kind),
    expiryMs: found?.expiryMs || expiryMs,
  }
  return { value, sum: String(sum) }
}

function integerOf({ bytes, kind }: GivenValue): bigint {
  const number = kind === ValueKind.messagePack ? unpackedOrNull(bytes) : bytes.toString('latin1')
  const isInteger =
    typeof number !== 'object' &&
    (typeof number === 'bigint' || Number.isSafeInteger(number) || INTEGER.test(String(number)))
  if (!isInteger) {
    throw new CassioError('CASSIO_INVALID', 'value is not an integer or out of range')
  }
  return BigInt(number as string)
}

/** A client can store any bytes as MessagePack. */
function unpackedOrNull(bytes: Buffer): unknown {
  try {
    return unpack(bytes)
  } catch {
    return null
  }
}

function integerBytes(sum: bigint, kind: number): Buffer {
  if (kind !== ValueKind.messagePack) return Buffer.from(String(sum))
  const isSafe = sum >= BigInt(Number.MIN_SAFE_INTEGER) && sum <= BigInt(Number.MAX_SAFE_INTEGER)
  return pack(isSafe ? Number(sum) : sum)
}
