import type { Random } from '@cassiopeia/env'
import {
  MessageType,
  NO_STAMP,
  type SerialAnswer,
  type SerialParams,
  STAMP_BYTES,
  type StampText,
  stampText,
} from '@cassiopeia/protocol'
import { publicStamp } from '../atomic/conditions'
import type { Body } from '../connection/request'

/** The fate of an atomic operation whose answer was lost. */
export interface OperationOutcome {
  /**
   * 'done': it took effect, once. 'none': it did not, and never will. 'unknown': it can no longer
   * be found out, because more than a minute has passed or many other operations have changed the
   * key.
   */
  readonly state: 'done' | 'none' | 'unknown'
  /** The stamp of the write, if it is 'done'. */
  readonly stamp?: string
  /** The sum of an `increment` that is 'done'. */
  readonly number?: number
}

/**
 * Gives an atomic operation a unique `token` when it is first sent. The token contains a time
 * before the operation began, so that a node that gets a repeat can find out whether the operation
 * was done.
 * @param momentMs The nodes' hybrid time, as far as the client knows it.
 * @param counter Refines `momentMs`, as in a stamp.
 * @param isRepeat Whether an earlier attempt may have been carried out.
 */
export function nameOperation(
  body: Body & { readonly params?: unknown },
  momentMs: number,
  isRepeat: boolean,
  random: Random,
  counter = 0,
): void {
  const params = body.params as { -readonly [Name in keyof SerialParams]: SerialParams[Name] }
  params.isRepeat = isRepeat
  if (params.token !== '') return
  const token = Buffer.alloc(STAMP_BYTES)
  token.writeUIntBE(momentMs, 0, 6)
  token.writeUInt16BE(counter, 6)
  for (let at = STAMP_BYTES / 2; at < STAMP_BYTES; at += 4) {
    token.writeUInt32BE(Math.floor(random.unit() * 2 ** 32), at)
  }
  params.token = stampText(token, 0)
}

/** Names the call that must take effect first. If that is unsent, the name matches no call. */
export function namePredecessor(body: Body, before: Body | undefined): void {
  const paramsOf = (call: Body) => (call as { params: { token: string; follows: string } }).params
  paramsOf(body).follows = before === undefined ? '' : paramsOf(before).token || NO_STAMP
}

/**
 * A request that rewrites a key unchanged with a stamp above `floorMs`, so that no older write can
 * appear later. Nodes of all releases do that when asked for an unknown operation's outcome.
 */
export function barrierRequest(key: Buffer, floorMs: number, random: Random): Body {
  const params = { key, command: { do: 'outcome', token: '' }, token: '' }
  const body = { type: MessageType.CALL, method: 'serial', params } as const
  nameOperation(body, floorMs + 1, false, random)
  params.command.token = params.token
  return body
}

/** The name by which `CassioClient.outcome` finds an operation: its token, followed by its key. */
export function operationName(key: Buffer, token: StampText): string {
  return `${token}${key.toString('base64url')}`
}

/** @throws RangeError when `name` is not a result of `operationName`. */
export function parseOperationName(name: string): {
  readonly key: Buffer
  readonly token: StampText
} {
  const [, token, key] = /^([0-9a-f]{32})([\w-]+)$/.exec(String(name)) ?? []
  if (token === undefined || key === undefined) {
    throw new RangeError('not an operation: expected the `operation` of an error')
  }
  return { key: Buffer.from(key, 'base64url'), token }
}

export function outcomeOf({ outcome, stamp, number }: SerialAnswer): OperationOutcome {
  if (outcome !== undefined) return { state: outcome }
  return {
    state: 'done',
    ...(stamp !== undefined && { stamp: publicStamp(stamp) }),
    ...(number !== undefined && { number: Number(number) }),
  }
}
