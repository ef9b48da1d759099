import {
  CassioError,
  CellFlag,
  cellFlags,
  errorToWire,
  isTombstone,
  MessageType,
  type TouchParams,
} from '@cassiopeia/protocol'
import type { Body } from '../../connection/request'
import type { WriteReceipt } from '../answers'
import type { Operation } from '../operation'

/**
 * Merges consecutive plain writes of a key, or consecutive touches: only the last is sent, and each
 * call's answer is derived from its answer. Pure.
 */

const TAG_DIGITS = 16
/** The up to 64 operations of a Paxos round have consecutive tags, which `lowered` must skip. */
const TAG_STEP = 64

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
    one.body.type === other.body.type &&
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

/** A member's copy of an error. It lacks the stamp, which belongs to the last member's value. */
export function errorFor(error: CassioError): CassioError {
  const { code, message, stamp, ...details } = errorToWire(error)
  return new CassioError(code, message, details, { cause: error.cause })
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
