import {
  ABSOLUTE_EXPIRY_FLAG,
  CassioError,
  CellFlag,
  cellFlags,
  errorToWire,
  isTombstone,
  MessageType,
  type TouchParams,
} from '@cassiopeia/protocol'
import type { Body } from '../../connection/request'
import { AnswerShape, type Entry, isEntryShape, readFound, type WriteReceipt } from '../answers'
import type { Operation } from '../operation'

/**
 * Says which plain writes or touches of a key can be merged, and derives the answer of each call
 * from that of the last: see `WriteGroups`. Pure.
 */

const TAG_DIGITS = 16
/** The up to 64 operations of a Paxos round have consecutive tags, which `lowered` must skip. */
const TAG_STEP = 64
const FIXED_EXPIRY = CellFlag.expires | ABSOLUTE_EXPIRY_FLAG

/** Whether a later call of the same kind leaves no trace of this one. */
export function isReplaceable(body: Body): boolean {
  if (body.type !== MessageType.CALL) return !hasTimestamp(body)
  // An expiry in the past deletes the value.
  return body.method === 'touch' && (body.params as TouchParams).expiresAtMs === undefined
}

export function isDelete({ body }: Operation): boolean {
  return body.type === MessageType.PUT && isTombstone(body.bytes, 0)
}

export function haveEqualTerms(one: Operation, other: Operation): boolean {
  return (
    levelOf(one) === levelOf(other) &&
    one.limit === other.limit &&
    one.binding?.name === other.binding?.name &&
    one.binding?.requiredId === other.binding?.requiredId &&
    one.routedKey!.equals(other.routedKey!)
  )
}

/** Returns a request that a keyspace's binding may change without changing the member's own. */
export function copyOf(body: Body): Body {
  return body.type === MessageType.CALL ? { ...body, params: { ...(body.params as object) } } : body
}

/** @param later How many of the merged writes come after `member`. */
export function answerFor(member: Operation, later: number, merged: unknown): unknown {
  if (later === 0 || !member.isWrite) return merged
  const { stamp, acknowledged, required, superseded } = merged as WriteReceipt
  return { stamp: lowered(stamp, later), acknowledged, required, superseded }
}

/** Whether a read that directly follows `write` can be answered from the write's value. */
export function answersRead(write: Operation, read: Operation): boolean {
  const { body } = write
  if (body.type !== MessageType.PUT || read.body.type !== MessageType.GET) return false
  const flags = cellFlags(body.bytes, 0)
  // Only the node knows when a value expires, and whether a fixed expiry has passed.
  const mayExpire = (flags & CellFlag.expires) !== 0 || write.binding !== undefined
  if (isEntryShape(read.shape) ? mayExpire : (flags & FIXED_EXPIRY) === FIXED_EXPIRY) return false
  return read.shape !== AnswerShape.cell && haveEqualTerms(write, read)
}

/** The answer to a read for which `answersRead` holds; a rejected promise if it is undecodable. */
export function valueFor({ shape }: Operation, { body }: Operation, receipt: unknown): unknown {
  try {
    const found = readFound(shape, (body as { readonly bytes: Buffer }).bytes, 0)
    if (found === undefined || !isEntryShape(shape)) return found
    return { ...(found as Entry), stamp: (receipt as WriteReceipt).stamp }
  } catch (error) {
    return Promise.reject(error)
  }
}

/**
 * The copy of an error for a call that was merged or chained. It lacks the stamp, which belongs to
 * the last member's value.
 */
export function errorFor(member: Operation, error: CassioError): CassioError {
  const { code, message, stamp, ...details } = errorToWire(error)
  const applied = (member.plain ?? member).body.type === MessageType.GET ? 'none' : error.applied
  return new CassioError(code, message, { ...details, applied }, { cause: error.cause })
}

export function hasTimestamp(body: Body): boolean {
  return body.type === MessageType.PUT && (cellFlags(body.bytes, 0) & CellFlag.clientStamp) !== 0
}

function levelOf({ body, askedLevel }: Operation): unknown {
  return body.type === MessageType.CALL ? (body.params as TouchParams).level : askedLevel
}

/**
 * An overwritten write gets a stamp just below the stored one. With the same stamp, its receipt
 * would pass `ifStamp` although the key has another value.
 */
function lowered(stamp: string, by: number): string {
  const tag = BigInt.asUintN(64, BigInt(`0x${stamp.slice(-TAG_DIGITS)}`) - BigInt(by * TAG_STEP))
  return stamp.slice(0, -TAG_DIGITS) + tag.toString(16).padStart(TAG_DIGITS, '0')
}
