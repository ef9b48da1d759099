import {
  addToCounter,
  CassioError,
  CellFlag,
  cellFlags,
  errorToWire,
  MessageType,
  parseReply,
  type SerialAnswer,
  type SerialCommand,
  type SerialParams,
} from '@cassiopeia/protocol'
import type { Body } from '../../connection/request'
import type { WriteReceipt } from '../answers'
import type { Operation } from '../operation'
import { operationName } from '../operation-name'
import { commandOf } from './key-use'

/**
 * Merges consecutive writes of a key into one request, and derives each write's answer. The request
 * has the effect that the writes would have with nothing between them: the last set or delete, the
 * sum of the increments, or all pushed items. Pure.
 *
 * Pops are not merged: nodes keep only short answers for a retry, so the items could be lost.
 */

/** Larger pushes are not merged, so that a thousand of them stay within a command's limits. */
const PUSH_ITEMS_MAX = 8
const TAG_DIGITS = 16

/** Writes of the same kind can be merged. Undefined for a write that cannot. */
export function mergeKindOf(body: Body): string | undefined {
  if (body.type === MessageType.PUT) return hasTimestamp(body) ? undefined : 'replace'
  const command = commandOf(body)
  switch (command?.do) {
    case 'set':
    case 'del':
      return command.when || 'keepsExpiry' in command ? undefined : 'replace'
    case 'increment':
      return 'increment'
    case 'count': {
      // The total must prove that all partial sums are within the bounds, and have not expired.
      const boundBehind = Number(command.by) < 0 ? command.max : command.min
      return (boundBehind ?? command.expiryMs) ? undefined : Object.entries(command).join()
    }
    case 'collection': {
      const { name, args } = command
      if (name === 'hincrby') return `${name} ${args[0]!.toString('latin1')}`
      return name.endsWith('push') && args.length <= PUSH_ITEMS_MAX ? name : undefined
    }
    default:
      return undefined
  }
}

export function haveEqualTerms(one: Operation, other: Operation): boolean {
  return (
    one.body.type === other.body.type &&
    one.askedLevel === other.askedLevel &&
    one.timeoutMs === other.timeoutMs &&
    one.limit === other.limit &&
    one.binding?.name === other.binding?.name &&
    one.binding?.requiredId === other.binding?.requiredId &&
    one.routedKey!.equals(other.routedKey!)
  )
}

export function mergedBody(members: readonly Operation[]): Body {
  const { body } = members.at(-1)!
  if (body.type !== MessageType.CALL) return body
  const commands = members.map((member) => commandOf(member.body)!)
  let total = 0n
  for (let i = members.length - 1; i >= 0; i--) {
    members[i]!.addedLater = total
    total += amountOf(commands[i]!)
  }
  let command = commands.at(-1)!
  if ('by' in command) command = { ...command, by: String(total) }
  else if (command.do === 'collection') {
    const args =
      command.name === 'hincrby'
        ? [command.args[0]!, Buffer.from(String(total))]
        : commands.flatMap((each) => ('args' in each ? each.args : []))
    command = { ...command, args }
  }
  return { ...body, params: { ...(body.params as SerialParams), command } }
}

/** Whether a bound has refused the total of some equal increments, but may admit the first. */
export function mayFitInPart(first: Operation, answer: unknown): boolean {
  const command = commandOf(first.body)
  const { number, found } = answer as SerialAnswer
  if (command?.do !== 'count' || number !== undefined) return false
  try {
    return found === undefined || addToCounter(found, command) !== undefined
  } catch {
    return true
  }
}

/** @param later How many of the merged writes come after `member`. */
export function answerFor(member: Operation, later: number, merged: unknown): unknown {
  if (later === 0) return merged
  if (member.isWrite) {
    const { stamp, acknowledged, required, superseded } = merged as WriteReceipt
    return { stamp: lowered(stamp, later), acknowledged, required, superseded }
  }
  const answer = merged as SerialAnswer
  const { number, reply, stamp } = answer
  const own = (total: unknown) => String(BigInt(String(total)) - member.addedLater)
  if (number !== undefined) return { ...answer, number: own(number) }
  if (reply !== undefined)
    return { ...answer, reply: Buffer.from(`:${own(parseReply(reply))}\r\n`) }
  return { ...answer, stamp: stamp && lowered(stamp, later) }
}

/** A member's copy of an error. It lacks the stamp, which belongs to the last member's value. */
export function errorFor({ carrier, addedLater }: Operation, error: CassioError): CassioError {
  const { code, message, stamp, ...details } = errorToWire(error)
  const { params } = carrier!.body as { readonly params?: SerialParams }
  const isNamed = params !== undefined && error.applied === 'unknown'
  const name = isNamed && { operation: operationName(params.key, params.token, addedLater) }
  return new CassioError(code, message, { ...details, ...name }, { cause: error.cause })
}

/**
 * The fields or members that a write changes; undefined if it concerns the whole value. Writes of
 * different parts have the same answers and result in any order. So have writes with a `timestamp`.
 */
export function partsOf(body: Body): readonly Buffer[] | undefined {
  const command = commandOf(body)
  if (command?.do !== 'collection') return hasTimestamp(body) ? [] : undefined
  const { name, args } = command
  if (['sadd', 'srem', 'hdel', 'zrem'].includes(name)) return args
  if (['hset', 'hsetnx', 'hincrby'].includes(name)) return args.filter((_, i) => i % 2 === 0)
  if (name !== 'zadd' && name !== 'zincrby') return undefined
  return args.filter((_, i) => (args.length - i) % 2 === 1)
}

/** Equal for writes to the same type of collection, whose commands begin with the same letter. */
export function familyOf(body: Body): string | undefined {
  const command = commandOf(body)
  return command?.do === 'collection' ? command.name[0] : undefined
}

function hasTimestamp(body: Body): boolean {
  return body.type === MessageType.PUT && (cellFlags(body.bytes, 0) & CellFlag.clientStamp) !== 0
}

function amountOf(command: SerialCommand): bigint {
  if (command.do !== 'collection') return 'by' in command ? BigInt(command.by) : 0n
  return BigInt(command.name === 'hincrby' ? String(command.args[1]) : command.args.length)
}

/**
 * An overwritten write gets a stamp just below the stored one. With the same stamp, its receipt
 * would pass `ifStamp` although the key has another value.
 */
function lowered(stamp: string, by: number): string {
  const tag = BigInt.asUintN(64, BigInt(`0x${stamp.slice(-TAG_DIGITS)}`) - BigInt(by))
  return stamp.slice(0, -TAG_DIGITS) + tag.toString(16).padStart(TAG_DIGITS, '0')
}
