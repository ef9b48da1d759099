import { type Elsewhere, type ForwardedLogin, NotForwarded, type Receipt } from '@cassiopeia/kv'
import {
  CassioError,
  type ConsistencyCode,
  type ErrorCode,
  FeatureLevel,
  isErrorCode,
} from '@cassiopeia/protocol'
import type { Caller, CommandSpec } from './command'
import { Encoded, type Reply, ReplyError } from './protocol/reply'
import { FORWARDED_BYTES_MAX } from './resp-gateway'

/**
 * Forwards Redis commands to another node, which runs them in `commands/forwarded-commands.ts`.
 * There are two reasons to forward:
 * - When several nodes keep changing the same keys, their atomic operations interrupt each other.
 *   So one node executes these operations.
 * - A node whose rounds would cross datacenters forwards all changes to the key's leader.
 *
 * If the other node dies before it answers, the replies are lost. So a command whose reply may be
 * the last copy of some data (`mayTakeData`) names a receipt, in which that node stores its answer
 * (`receipts.ts`). Below the feature level of receipts, such a command is forwarded only for the
 * second reason: there, competing rounds would time out even in a healthy cluster.
 *
 * The client must not notice the forwarding. So the other node only changes the keys, and returns
 * all other effects: the replies, the messages that scripts have published, and which keys have
 * changed. If the other node cannot give the result that the client's node would give, it declines
 * before changing anything, and the client's node executes the commands itself.
 */

export type Words = readonly Buffer[]
type Counts = readonly (readonly [channel: Buffer, subscribers: number])[]

/** The parameters of the node-to-node call 'resp'. */
export interface ForwardedCommands {
  /** The words of each command, beginning with its name. */
  readonly commands: readonly Words[]
  /** The watched keys, each with the version that it had at WATCH. */
  readonly watched: readonly (readonly [Buffer, string])[]
  /**
   * Whether the commands were queued by MULTI. If so, and the receiver refuses one of them, none
   * may take effect.
   */
  readonly isTransaction: boolean
  readonly version: 2 | 3
  /**
   * The client's login. The sender has checked the commands' permissions, but the receiver must
   * check the calls that scripts make. Absent if there is nothing to check or to audit.
   */
  readonly login?: ForwardedLogin | undefined
  readonly origin: Origin
  /** The sender's map epoch, to detect a keyspace that was since dropped or renamed. */
  readonly epoch?: number
  /** If the commands change anything, their answer must be stored here. */
  readonly receipt?: Receipt | undefined
}

/** The state of the client's node that affects the results of commands. */
export interface Origin {
  readonly maxValueBytes: number
  /**
   * The number of subscribers of each channel. Absent if no command is a script, or if there are
   * more than `CHANNELS_MAX` channels or patterns.
   */
  readonly channels?: Counts | undefined
  /** The same for patterns. */
  readonly patterns?: Counts | undefined
  /** The client's datacenter, if it is at LOCAL_QUORUM. */
  readonly datacenter?: string | undefined
}

export interface ForwardedAnswer {
  /** An encoded reply or an error for each command. Null if a watched key has changed. */
  readonly replies: readonly (Buffer | readonly [message: string, code: ErrorCode])[] | null
  readonly messages: readonly (readonly [channel: Buffer, message: Buffer])[]
  readonly changed: readonly Buffer[]
}

/** The overhead that is counted for each forwarded word, key or reply, besides its size. */
export const PART_BYTES = 16
const CHANNELS_MAX = 256
/** Writes that reply with what they remove or overwrite, or that also serve as reads. */
const TAKES = /^(?:b?(?:[lr]pop|[lz]mpop|zpop(?:min|max))|spop|get(?:del|set|ex)|bitfield|sort)$/
/** Writes that do so only with an option. */
const TAKING_OPTIONS: ReadonlyMap<string, string> = new Map([
  ['set', 'GET'],
  ['xreadgroup', 'NOACK'],
])

/** A command, and the words with which another node executes it. */
export interface CommandToForward {
  readonly spec: Pick<CommandSpec, 'name' | 'flags' | 'group'>
  readonly words: Words
}

interface CommandsToForward extends Partial<Pick<ForwardedCommands, 'watched' | 'isTransaction'>> {
  /** An entry is undefined if that command cannot be forwarded. */
  readonly commands: readonly (CommandToForward | undefined)[]
  /** Defaults to the caller's level. */
  readonly level?: ConsistencyCode | undefined
}

/**
 * Lets another node execute commands.
 * @returns undefined if this node should execute them itself. The promise resolves to the replies,
 *   or to undefined if a watched key has changed. It rejects as `Forwarder.runOnce` does.
 */
export function forward(
  caller: Caller,
  { commands: given, watched = [], isTransaction = false, level = caller.level }: CommandsToForward,
  deadlineMs: number,
  keys: readonly Buffer[],
): Promise<readonly Reply[] | undefined> | undefined {
  const { gateway, version, login, keyspace } = caller
  if (!given.every((each) => each !== undefined)) return undefined
  const scope = { keys, keyspaceId: keyspace?.id ?? 0 }
  const takesData = given.some(mayTakeData)
  const hasReceipt = takesData && gateway.node.features.has(FeatureLevel.receipts)
  if (takesData && !hasReceipt && !gateway.keyService.isFar(scope)) return undefined
  const commands = given.map(({ words }) => words)
  const hasScript = given.some(({ spec }) => spec.group === 'scripting')
  const patterns = hasScript ? gateway.channels.patternCounts(CHANNELS_MAX) : undefined
  const channels = patterns && gateway.channels.counts(CHANNELS_MAX)
  const named = [...watched, ...(channels ?? []), ...(patterns ?? [])].map(([name]) => name)
  const bytes = forwardedBytes(commands.flat()) + forwardedBytes(named)
  if (bytes > FORWARDED_BYTES_MAX) return undefined
  const { valueBytesMax } = gateway.node.settings
  const datacenter = gateway.keyService.datacenterAt(level)
  const origin: Origin = {
    maxValueBytes: valueBytesMax,
    ...(channels && { channels, patterns }),
    ...(datacenter !== undefined && { datacenter }),
  }
  const { forwarded } = gateway.node.keyspaceRules
  const withoutLogin: ForwardedCommands = {
    commands,
    watched,
    isTransaction,
    version,
    origin,
    ...forwarded,
  }
  const params = login.isUnchecked ? withoutLogin : { ...withoutLogin, login: login.forwarded() }
  const homeRequest = { ...scope, level, deadlineMs }
  const send = (sent: ForwardedCommands) =>
    gateway.forwarder.runOnce({ method: 'resp', params: sent, homeRequest, bytes, hasReceipt })
  const answered = hasReceipt
    ? gateway.keyService.receipts.forward(homeRequest, (receipt) => send({ ...params, receipt }))
    : send(params)
  return answered?.then(
    (answer) => {
      const { replies, messages, changed } = parseAnswer(answer, commands.length)
      for (const key of changed) gateway.waiters.wake(key)
      for (const [channel, message] of messages) void gateway.publish(channel, message)
      return replies?.map((reply) =>
        Buffer.isBuffer(reply) ? new Encoded(reply) : new ReplyError(...reply),
      )
    },
    (error: unknown) => {
      if (hasScript && !(error instanceof NotForwarded)) gateway.remoteSubscribers.onMessagesLost()
      throw error
    },
  )
}

export function forwardedBytes(parts: readonly Buffer[]): number {
  return parts.reduce((sum, { length }) => sum + length + PART_BYTES, 0)
}

/**
 * Whether a command's reply may be the last copy of some data. Any script may pop. A read counts
 * too, because the client may have sent the removal right behind it, as with LRANGE and LTRIM.
 */
function mayTakeData({ spec: { name, flags, group }, words }: CommandToForward): boolean {
  if (group === 'scripting' || !flags.includes('write') || TAKES.test(name)) return true
  const option = TAKING_OPTIONS.get(name)
  return words.some(
    (word) => word.length === option?.length && word.toString('latin1').toUpperCase() === option,
  )
}

/** @throws CassioError CASSIO_PROTOCOL. */
function parseAnswer(given: unknown, count: number): ForwardedAnswer {
  const { replies, messages, changed } = (given ?? {}) as ForwardedAnswer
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

/** Returns undefined if the command cannot be forwarded. */
export function toForward(
  caller: Caller,
  spec: CommandSpec,
  args: Words,
): CommandToForward | undefined {
  const { forwardedAs } = spec
  const words = forwardedAs ? forwardedAs(caller, args) : [Buffer.from(spec.name), ...args]
  return words && { spec, words }
}

/** Forwards a single command. The promise rejects if the command fails. */
export type Forwarder = Elsewhere<Reply>

export function forwarderFor(caller: Caller, spec: CommandSpec, args: Words): Forwarder {
  return (deadlineMs, keys) =>
    forward(caller, { commands: [toForward(caller, spec, args)] }, deadlineMs, keys)?.then(
      (replies) => {
        const reply = replies![0]
        if (reply instanceof ReplyError) throw reply
        return reply
      },
    )
}

/** Changes one key: on another node if `KeyService.passing` forwards the change, else here. */
export function changeKey<Result = Reply>(
  { gateway }: Caller,
  key: Buffer,
  forwarder: Elsewhere<Result>,
  runLocally: () => Promise<Result>,
): Promise<Result> {
  const forwarded = gateway.keyService.passing(key, forwarder)
  if (forwarded === undefined) return runLocally()
  const { keyspaceRules: keyspaces } = gateway.node
  const { epoch } = keyspaces
  return forwarded.catch((error) => {
    if (!(error instanceof NotForwarded)) throw error
    keyspaces.check(key, epoch)
    return runLocally()
  })
}
