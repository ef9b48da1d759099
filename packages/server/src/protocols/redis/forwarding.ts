import {
  CassioError,
  type ConsistencyCode,
  type ErrorCode,
  isErrorCode,
} from '@cassiopeia/protocol'
import type { ForwardedLogin } from '../../cluster/access/login'
import { NotForwarded } from '../../replication/paxos/forwarder'
import type { Elsewhere } from '../../replication/transactions/transaction-job'
import type { Caller, CommandSpec } from './command'
import { Encoded, type Reply, ReplyError } from './protocol/reply'
import { FORWARDED_BYTES_MAX } from './resp-gateway'

/**
 * If clients of several nodes keep changing the same keys, the nodes' atomic operations interrupt
 * each other. The commands are then passed to one node, which executes them all
 * (`commands/forwarded-commands.ts`). A node outside the home of the keys passes all changes on.
 *
 * A client must not notice this. So the other node only changes the keys, and returns all other
 * effects: the replies, the messages that scripts have published, and which keys have changed. If
 * it cannot give the result that the client's node would give, it declines before it has changed
 * anything, and the client's node executes the commands itself.
 */

export type Words = readonly Buffer[]
type Counts = readonly (readonly [channel: Buffer, subscribers: number])[]

/** The call 'resp'. */
export interface ForwardedCommands {
  /** Each command with its name. */
  readonly commands: readonly Words[]
  /** The watched keys, each with the version that it had at WATCH. */
  readonly watched: readonly (readonly [Buffer, string])[]
  /**
   * Whether the commands are those of MULTI, so that none may take effect if the node refuses one.
   * Nodes of earlier releases neither send nor read this.
   */
  readonly isTransaction?: boolean | undefined
  readonly version: 2 | 3
  /**
   * The commands have been checked. The other node checks the calls that scripts make against this
   * login. Absent if there is nothing to check or to audit.
   */
  readonly login?: ForwardedLogin | undefined
  /**
   * Asks for a `ForwardedAnswer`. Nodes of earlier releases neither send nor read this: they answer
   * with the encoded replies alone, and publish the messages themselves.
   */
  readonly origin?: Origin | undefined
  /** See `KeyspaceRules.forwarded`. */
  readonly epoch?: number
}

/** What the results of commands depend on at the client's node. */
export interface Origin {
  readonly maxValueBytes: number
  /** Its channels with subscribers. Absent if no script seems to publish, or if there are many. */
  readonly channels?: Counts | undefined
}

export interface ForwardedAnswer {
  /** Each is encoded, or an error. Null if a watched key has changed. */
  readonly replies: readonly (Buffer | readonly [message: string, code: ErrorCode])[] | null
  readonly messages: readonly (readonly [channel: Buffer, message: Buffer])[]
  readonly changed: readonly Buffer[]
}

/** Each word, key or reply counts this much besides its own bytes. */
export const PART_BYTES = 16
const CHANNELS_MAX = 256
const PUBLISHES = /publish/i
const ERROR_MARK = 45

interface CommandsToForward extends Partial<Pick<ForwardedCommands, 'watched' | 'isTransaction'>> {
  /** Undefined for a command that cannot be passed on. */
  readonly commands: readonly (Words | undefined)[]
  /** By default the caller's. */
  readonly level?: ConsistencyCode | undefined
}

/**
 * Lets another node execute commands.
 * @returns undefined if this node should execute them itself. The promise resolves to the replies,
 *   or to undefined if a watched key has changed. It rejects as `Forwarder.runOnce` does.
 */
export function forward(
  caller: Caller,
  { commands, watched = [], isTransaction = false, level = caller.level }: CommandsToForward,
  deadlineMs: number,
  keys: readonly Buffer[],
): Promise<readonly Reply[] | undefined> | undefined {
  const { gateway, version, login, keyspace } = caller
  if (!commands.every((words) => words !== undefined)) return undefined
  const channels = commands.some(mayPublish) ? gateway.channels.counts(CHANNELS_MAX) : undefined
  const named = [...watched, ...(channels ?? [])].map(([name]) => name)
  const bytes = forwardedBytes(commands.flat()) + forwardedBytes(named)
  if (bytes > FORWARDED_BYTES_MAX) return undefined
  const { valueBytesMax } = gateway.node.settings
  const origin: Origin = { maxValueBytes: valueBytesMax, ...(channels && { channels }) }
  const { forwarded } = gateway.node.coordinator.shared.keyspaces
  const withoutLogin: ForwardedCommands = {
    commands,
    watched,
    isTransaction,
    version,
    origin,
    ...forwarded,
  }
  const params = login.isUnchecked ? withoutLogin : { ...withoutLogin, login: login.forwarded() }
  const homeRequest = { keys, keyspaceId: keyspace?.id, level, deadlineMs }
  return gateway.forwarder
    .runOnce({ method: 'resp', params, homeRequest, bytes })
    ?.then((given) => {
      const { replies, messages, changed } = parseAnswer(given, commands.length)
      for (const key of changed) gateway.waiters.wake(key)
      for (const [channel, message] of messages) void gateway.publish(channel, message)
      return replies?.map((reply) =>
        Buffer.isBuffer(reply) ? new Encoded(reply) : new ReplyError(...reply),
      )
    })
}

export function forwardedBytes(parts: readonly Buffer[]): number {
  return parts.reduce((sum, { length }) => sum + length + PART_BYTES, 0)
}

/** A false negative only costs time: the other node declines if a script publishes after all. */
function mayPublish([name, source]: Words): boolean {
  return name!.includes('eval') && PUBLISHES.test(source!.toString('latin1'))
}

/** @throws CassioError CASSIO_PROTOCOL. */
function parseAnswer(given: unknown, count: number): ForwardedAnswer {
  const isLegacyAnswer = given === null || Array.isArray(given)
  const { replies, messages, changed } = (
    isLegacyAnswer
      ? { replies: given?.map(withError) ?? null, messages: [], changed: [] }
      : (given ?? {})
  ) as ForwardedAnswer
  const isReply = (reply: unknown) =>
    Buffer.isBuffer(reply) ||
    (Array.isArray(reply) && typeof reply[0] === 'string' && isErrorCode(reply[1]))
  const isValid =
    (replies === null ||
      (Array.isArray(replies) && replies.length === count && replies.every(isReply))) &&
    Array.isArray(messages) &&
    messages.every((each) => Buffer.isBuffer(each?.[0]) && Buffer.isBuffer(each[1])) &&
    Array.isArray(changed) &&
    changed.every(Buffer.isBuffer)
  if (isValid) return { replies, messages, changed }
  throw new CassioError('CASSIO_PROTOCOL', 'the answer is malformed', { applied: 'unknown' })
}

/** Nodes of earlier releases encode errors like other replies. */
function withError(reply: unknown): unknown {
  if (!Buffer.isBuffer(reply) || reply[0] !== ERROR_MARK) return reply
  const message = reply.toString('utf8', 1, reply.length - 2)
  const [, code] = message.split(' ')
  return [message, isErrorCode(code) ? code : 'CASSIO_INVALID']
}

/** Returns a command's words in the form in which it is passed on; undefined if it cannot be. */
export function wordsOf(caller: Caller, spec: CommandSpec, args: Words): Words | undefined {
  return spec.forwardedAs ? spec.forwardedAs(caller, args) : [Buffer.from(spec.name), ...args]
}

/** Passes a single command on. The promise rejects if the command fails. */
export type Forwarder = Elsewhere<Reply>

export function forwarderFor(caller: Caller, spec: CommandSpec, args: Words): Forwarder {
  return (deadlineMs, keys) =>
    forward(caller, { commands: [wordsOf(caller, spec, args)] }, deadlineMs, keys)?.then(
      (replies) => {
        const reply = replies![0]
        if (reply instanceof ReplyError) throw reply
        return reply
      },
    )
}

/**
 * Changes one key. It forwards the change if `KeyService.passing` says so.
 */
export function changeKey<Result = Reply>(
  { gateway }: Caller,
  key: Buffer,
  forwarder: Elsewhere<Result>,
  runLocally: () => Promise<Result>,
): Promise<Result> {
  const forwarded = gateway.keyService.passing(key, forwarder)
  if (forwarded === undefined) return runLocally()
  const { keyspaces } = gateway.node.coordinator.shared
  const { epoch } = keyspaces
  return forwarded.catch((error) => {
    if (!(error instanceof NotForwarded)) throw error
    keyspaces.check(key, epoch)
    return runLocally()
  })
}
