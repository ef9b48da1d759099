import {
  checkNotOmitted,
  decodeValue,
  formatStamp,
  type GivenValue,
  omittedIn,
  parseStamp,
  type SerialAnswer,
  type SerialCondition,
  type StampText,
  stampText,
} from '@cassiopeia/protocol'
import { type DeleteOptions, isSerial, type WriteOptions } from '../call-options'
import type { Entry, WriteReceipt } from '../dispatch/answers'
import { StoredValue, storedKind } from '../keys/stored-value'

const FENCE_DIGITS = 16
const NAMES = ['ifAbsent', 'ifPresent', 'ifStamp'] as const

/**
 * The condition on which a write takes place; undefined when the options name none.
 * @throws TypeError or RangeError for conditions that are wrong or cannot be combined.
 */
export function conditionOf(options: WriteOptions & DeleteOptions): SerialCondition | undefined {
  const given = NAMES.filter((name) => {
    const value = options[name]
    return name === 'ifStamp' ? value !== undefined && value !== false : value
  })
  const { ifStamp, fence } = options
  for (const name of ['ifStamp', 'fence'] as const) {
    if (!(name in options) || options[name] !== undefined) continue
    throw new TypeError(`${name} is undefined; leave it out to write without this condition`)
  }
  if (options.timestamp !== undefined && isSerial(options)) {
    throw new TypeError('a timestamp cannot be given with SERIAL')
  }
  if (given.length === 0 && fence === undefined) return undefined
  if (given.length > 1) throw new TypeError(`give ${given.join(' or ')}, not both`)
  if (options.timestamp !== undefined) {
    throw new TypeError(`a timestamp cannot be given with ${given[0] ?? 'fence'}`)
  }
  return {
    ...(ifStamp !== undefined && { stamp: stampDigits(ifStamp) }),
    ...(given.length > 0 && ifStamp === undefined && { isThere: given[0] === 'ifPresent' }),
    ...(fence !== undefined && { fence: fenceDigits(fence) }),
  }
}

export function conditionalReceipt({ applied, stamp, found }: SerialAnswer): WriteReceipt {
  const text = publicStamp(stamp)
  const current = applied || found === undefined ? {} : { current: currentOf(found, text) }
  return { stamp: text, acknowledged: 0, required: 0, superseded: false, applied, ...current }
}

/** Returns the entry for a receipt. A collection that is too large is left out, without error. */
function currentOf(found: GivenValue, stamp: string): Entry {
  const { kind, bytes, expiryMs } = found
  if (omittedIn(kind, bytes) === undefined) return entryOf(found, stamp, false)
  return { value: undefined, stamp, ...(expiryMs > 0 && { expiresAtMs: expiryMs }) }
}

/** @throws CassioError CASSIO_VALUE_TOO_LARGE for a collection that was too large to send. */
export function entryOf(found: GivenValue, stamp: string, isStored: boolean): Entry {
  const { kind, bytes, expiryMs } = found
  checkNotOmitted(kind, bytes)
  const value = isStored ? new StoredValue(storedKind(kind), bytes) : decodeValue(kind, bytes)
  return { value, stamp, ...(expiryMs > 0 && { expiresAtMs: expiryMs }) }
}

export function publicStamp(stamp: string | undefined): string {
  return stamp === undefined ? '' : formatStamp(Buffer.from(stamp, 'hex'), 0)
}

/**
 * Returns a lock holder's fencing token, given the stamp of the write that admitted the holder. The
 * token is the stamp's time and counter, so it rises from holder to holder.
 * @throws RangeError when `stamp` is not a stamp.
 */
export function fenceOf(stamp: string): bigint {
  return BigInt(`0x${stampDigits(stamp).slice(0, FENCE_DIGITS)}`)
}

function fenceDigits(fence: bigint): string {
  if (typeof fence !== 'bigint' || fence < 0n || fence >= 2n ** 64n) {
    throw new TypeError("fence must be a lock's `fence`")
  }
  return fence.toString(16).padStart(FENCE_DIGITS, '0')
}

/**
 * The stamp as the protocol sends it.
 * @throws RangeError when `stamp` is not a stamp.
 */
function stampDigits(stamp: string): StampText {
  return stampText(parseStamp(stamp), 0)
}
