import type { Change, Collection, ScanPage, ScanRequest } from '@cassiopeia/collections'
import { wrongType } from '@cassiopeia/collections'
import type { FoundCollection, FoundValue, KeyOperation, UpdateOptions } from '@cassiopeia/kv'
import {
  type ConsistencyCode,
  ConsistencyLevel,
  DataType,
  DEFAULT_EXPIRY,
  HEADER_KIND,
  ITEMS_TYPE_AT,
  type StoredValue,
  ValueKind,
} from '@cassiopeia/protocol'
import { KEY } from './arguments/command-arguments'
import { parseCursor, parseScan } from './arguments/data-arguments'
import type { CommandSpec, KeyPlan } from './command'
import { changeKey, forwarderFor } from './forwarding'
import { isLong } from './protocol/long-reply'
import { Encoded, type Reply } from './protocol/reply'
import type { RespGateway } from './resp-gateway'
import type { RespSession } from './resp-session'
import { valueText } from './value-text'

export interface KeyCommandSpec extends Omit<CommandSpec, 'run' | 'keys'> {
  readonly plan: KeyPlan
  /** Whether the command often changes nothing, like a pop from an empty list. */
  readonly mayBeIdle?: boolean
}

/** Reading a value above this size may be slow, so the key's next request waits a turn. */
const QUICK_BYTES_MAX = 2 * 1024
const ONE_KEY = Object.freeze({ first: 1, last: 1, step: 1 })

/**
 * Defines a command on one key, its first argument. A command with the flag 'write' changes the
 * value atomically; other commands only read the value.
 */
export function keyCommand(spec: KeyCommandSpec): CommandSpec {
  const { plan, mayBeIdle = false, arguments: args = [] } = spec
  const command: CommandSpec = {
    ...spec,
    keys: ONE_KEY,
    arguments: [KEY, ...args],
    update: spec.flags.includes('write') ? { mayBeIdle } : undefined,
    run: (session, fullArgs) => {
      const [key, ...rest] = fullArgs
      const operation = plan(rest, session.gateway.planContext, key!)
      return runOnKey(session, command, fullArgs, key!, operation, { mayBeIdle })
    },
  }
  return command
}

/**
 * Returns a shorthand for `keyCommand`, for the commands of one group.
 * @param idleNames Matches the names of the commands that get `mayBeIdle`.
 */
export function keyCommandsOf(group: CommandSpec['group'], idleNames?: RegExp) {
  return (
    name: string,
    arity: number,
    flags: readonly string[],
    since: string,
    args: NonNullable<CommandSpec['arguments']>,
    summary: string,
    plan: KeyPlan,
  ): CommandSpec => {
    const mayBeIdle = idleNames?.test(name) === true
    return keyCommand({
      name,
      arity,
      flags,
      group,
      since,
      arguments: args,
      summary,
      plan,
      mayBeIdle,
    })
  }
}

/**
 * Returns a plan whose `wallMs` is the time at which the command runs, as in Redis. Otherwise a
 * command that has waited would store a value that has expired already.
 */
export function timedAtRun(plan: KeyPlan): KeyPlan {
  return (args, context, key) => {
    // Wrong arguments are refused before the key is read.
    plan(args, context, key)
    return (found) => plan(args, { ...context, wallMs: context.clock.wallMs() }, key)(found)
  }
}

function encodedBytes(reply: Reply): number {
  return reply instanceof Encoded ? reply.bytes.length : 0
}

/**
 * Runs a command on one key, outside a transaction.
 * @param fullArgs The command's arguments, in case it is forwarded to another node.
 */
export function runOnKey(
  session: RespSession,
  command: CommandSpec,
  fullArgs: readonly Buffer[],
  key: Buffer,
  operation: KeyOperation<Reply>,
  options: Pick<UpdateOptions, 'mayBeIdle'> = {},
): Reply | Promise<Reply> {
  if (!command.flags.includes('write')) return readKey(session, command, fullArgs, key, operation)
  const { keyService, waiters } = session.gateway
  const { level } = session
  const runLocally = () => keyService.update(key, operation, { level, client: session, ...options })
  return changeKey(session, key, forwarderFor(session, command, fullArgs), runLocally).then(
    (reply) => {
      waiters.wake(key)
      return reply
    },
  )
}

/**
 * Runs a read command. If the value is small and available on this node, the reply is returned
 * without a promise. The key's next request can then begin in the same event loop turn, and both
 * answers are sent with one system call.
 */
function readKey(
  { gateway, writer, level, version }: RespSession,
  command: CommandSpec,
  fullArgs: readonly Buffer[],
  key: Buffer,
  operation: KeyOperation<Reply>,
): Reply | Promise<Reply> {
  const { keyService, knownReplies } = gateway
  /** The reply's key in the `knownReplies` cache. Set only for large (multi-cell) collections. */
  let name: string | undefined
  /** The header, if the latest call of `answer` (below) found a large collection. */
  let header: FoundValue | undefined
  /** A reply that needs no further reads, and so can be returned synchronously. */
  let final: Encoded | undefined
  const findCachedReply = (found: FoundValue) => {
    name = knownReplies.nameOf(command.name, fullArgs, version)
    const known = name === undefined ? undefined : knownReplies.get(name, found.stamp)
    final = known && new Encoded(writer.encode(new Encoded(known)))
    return final
  }
  const answer = (borrowed: FoundValue | undefined) => {
    header = borrowed?.kind === HEADER_KIND ? borrowed : undefined
    const { reply } = operation(borrowed)
    // A large collection's elements outlive this call, so a long reply can be encoded later.
    if (borrowed === undefined || (header !== undefined && isLong(reply))) return reply
    // The reply may point into the borrowed bytes, which are valid only during this call. So it is
    // encoded now. The alternative is to copy the whole value, which is usually much larger.
    const encoded = new Encoded(writer.encode(reply))
    if (header === undefined && borrowed.bytes.length <= QUICK_BYTES_MAX) final = encoded
    return encoded
  }
  const read = keyService.readInPlace(key, level, answer, encodedBytes, undefined, findCachedReply)
  if (final !== undefined) return final
  if (!knownReplies.covers(command.name) || mayMissElements(gateway, level)) return read
  return read.then((reply) => {
    if (name !== undefined && header !== undefined && reply instanceof Encoded) {
      knownReplies.keep(name, header.stamp, reply.bytes)
    }
    return reply
  })
}

/** Whether a read at this level may return stale elements. If so, its reply is not cached. */
function mayMissElements({ node }: RespGateway, level: ConsistencyCode): boolean {
  const { ONE, LOCAL_ONE, QUORUM, EACH_QUORUM, ALL } = ConsistencyLevel
  if (node.formedView?.hasDatacenters !== true) return level === ONE || level === LOCAL_ONE
  return level !== QUORUM && level !== EACH_QUORUM && level !== ALL
}

/**
 * Returns a value as text.
 * @throws ReplyError WRONGTYPE for hashes, lists and other data types.
 */
export function textOf(found: FoundValue | undefined): Buffer | undefined {
  return found && valueText(found.kind, found.bytes)
}

export function textValue(bytes: Buffer, expiryMs = DEFAULT_EXPIRY): StoredValue {
  return { kind: ValueKind.untyped, bytes, expiryMs }
}

export function dataValue(bytes: Buffer, expiryMs = DEFAULT_EXPIRY): StoredValue {
  return { kind: ValueKind.dataType, bytes, expiryMs }
}

/**
 * Returns the encoded form of a hash, list, set or another data type.
 * @throws ReplyError WRONGTYPE for text.
 */
export function dataOf(found: FoundValue | undefined): Buffer | undefined {
  if (found !== undefined && found.kind !== ValueKind.dataType) throw wrongType()
  return found?.bytes
}

/**
 * Opens a large collection.
 * @returns undefined if the key has no value, or one of another kind.
 * @throws ReplyError WRONGTYPE if the collection has another type.
 */
export function largeOf(
  found: FoundValue | undefined,
  type: DataType,
): FoundCollection | undefined {
  if (found?.kind !== HEADER_KIND) return undefined
  const collection = found.open!()
  if (collection.type !== type) throw wrongType()
  return collection
}

/**
 * Returns a key's next value after a command has run on its large collection. If the collection has
 * become empty and is not a stream, `next` is null, which deletes the key.
 */
export function nextOf(large: FoundCollection, found: FoundValue): { next?: StoredValue | null } {
  if (!large.isChanged) return {}
  const isGone = large.count <= 0 && large.type !== DataType.stream
  return { next: isGone ? null : large.toValue(found.expiryMs) }
}

/** Returns an operation that calls `large` for a large collection, and `small` otherwise. */
export function inBothForms<Result>(
  type: DataType,
  small: KeyOperation<Result>,
  large: (collection: Collection) => Result,
): KeyOperation<Result> {
  return (found) => {
    const collection = largeOf(found, type)
    if (collection === undefined) return small(found)
    const reply = large(collection)
    const { next } = nextOf(collection, found!)
    return next === undefined ? { reply } : { next, reply }
  }
}

/**
 * Returns an operation that changes a small collection. If it becomes empty, the key is deleted.
 */
export function changing<Result>(
  change: (present: Buffer | undefined) => Change<Result>,
  replyOf: (result: Result) => Reply,
): KeyOperation<Reply> {
  return (found) => {
    const { next, reply } = change(dataOf(found))
    if (next === undefined) return { reply: replyOf(reply) }
    return { next: next && dataValue(next, found?.expiryMs), reply: replyOf(reply) }
  }
}

/**
 * Returns an operation that scans one page of a small collection. As in Redis, the options after
 * the cursor are checked only if the key exists.
 */
export function scanning(
  args: readonly Buffer[],
  scan: (present: Buffer | undefined, request: ScanRequest) => ScanPage,
): KeyOperation<Reply> {
  parseCursor(args[0]!)
  return (found) => {
    const present = dataOf(found)
    if (present === undefined) return { reply: ['0', []] }
    const { next, items } = scan(present, parseScan(args))
    return { reply: [String(next), items] }
  }
}

/** Returns an operation that only reads a small collection. */
export function reading(read: (present: Buffer | undefined) => Reply): KeyOperation<Reply> {
  return (found) => ({ reply: read(dataOf(found)) })
}

const TYPE_NAMES = Object.freeze({
  [DataType.hash]: 'hash',
  [DataType.list]: 'list',
  [DataType.set]: 'set',
  [DataType.sortedSet]: 'zset',
  [DataType.stream]: 'stream',
})

/** Returns the name of a value's type, as the TYPE command reports it. */
export function typeOf({ kind, bytes }: Pick<FoundValue, 'kind' | 'bytes'>): string {
  if (kind !== ValueKind.dataType && kind !== HEADER_KIND) return 'string'
  return TYPE_NAMES[bytes[ITEMS_TYPE_AT] as DataType] ?? 'unknown'
}
