import { epochIn, isReceipt, type TransactionKeys } from '@cassiopeia/kv'
import { CassioError, ConsistencyLevel, invariant, VALUE_BYTES_MAX } from '@cassiopeia/protocol'
import { Glob } from '../arguments/glob'
import type { Caller, MultiKeyOperation } from '../command'
import {
  type ForwardedAnswer,
  type ForwardedCommands,
  forwardedBytes,
  PART_BYTES,
} from '../forwarding'
import { CommandRunner, keysOf, operationOf } from '../multi-key-command'
import { encodeReply, ReplyError, type RespVersion } from '../protocol/reply'
import type { RespGateway } from '../resp-gateway'
import { TurnLimit } from '../turn-limit'
import { COMMANDS } from './.'

/**
 * Limits the total size of the answers whose transactions have not committed yet. They must all fit
 * into the connection to the node that forwarded the commands (the sender). If an answer were
 * dropped after its commit, the sender would not know the outcome.
 */
const WAITING_BYTES_MAX = 8 * 1024 * 1024
/** An answer up to this size is exempt from `WAITING_BYTES_MAX`. */
const SMALL_BYTES = 1024
const TOO_LARGE = 'the answer is too large to be passed back'
const WATCHED_KEY_CHANGED: ForwardedAnswer = Object.freeze({
  replies: null,
  messages: [],
  changed: [],
})

/**
 * Executes commands that another node has forwarded: see `forwarding.ts`.
 * @throws CassioError. If it has `applied: 'none'`, the sender executes the commands itself.
 */
export async function runForwarded(
  gateway: RespGateway,
  params: unknown,
  deadlineMs: number,
): Promise<ForwardedAnswer> {
  const passed = parseParams(params)
  if (passed.origin.maxValueBytes === gateway.node.settings.valueBytesMax) {
    return execute(gateway, passed, deadlineMs)
  }
  throw declined('the nodes have different limits for values')
}

async function execute(
  gateway: RespGateway,
  passed: ForwardedCommands,
  deadlineMs: number,
): Promise<ForwardedAnswer> {
  const { commands, watched, isTransaction, version, login: given, origin, receipt } = passed
  const login = gateway.node.access.forwardedLogin(given)
  let lacksChannels = false
  let globs: (readonly [Glob, number])[] | undefined
  const subscribersOf = (channel: Buffer): number => {
    lacksChannels ||= origin.channels === undefined
    globs ??= (origin.patterns ?? []).map(([name, count]) => [new Glob(name), count])
    const named = origin.channels?.find(([name]) => name.equals(channel))?.[1] ?? 0
    return globs.reduce((sum, [glob, count]) => sum + (glob.matches(channel) ? count : 0), named)
  }
  const caller: Caller = { gateway, version, isForwarded: true, login, subscribersOf }
  const parts = commands.map((words) => parseCommand(caller, words))
  const known = [...watched.map(([key]) => key), ...parts.flatMap(({ keys }) => keys)]
  if (receipt !== undefined) known.push(receipt.key)
  let reservedBytes = 0
  let hasEnded = false
  const reserve = (bytes: number): void => {
    // Ignore late calls: a batch of transactions may still run `program` after the timeout.
    if (hasEnded) return
    gateway.forwardedAnswerBytes += bytes - reservedBytes
    reservedBytes = bytes
    invariant(gateway.forwardedAnswerBytes >= 0, 'the size of waiting answers is not negative')
  }
  const program = (keys: TransactionKeys): ForwardedAnswer => {
    reserve(0)
    if (watched.some(([key, before]) => !keys.hasVersion(key, before))) return WATCHED_KEY_CHANGED
    const turn = new TurnLimit(gateway.node.transport)
    const runner = new CommandRunner(keys)
    let replyBytes = 0
    const replies = parts.map(({ operation }) => {
      turn.check()
      const reply = replyOf(operation, runner, version)
      replyBytes += reply.length
      if (replyBytes > VALUE_BYTES_MAX) throw declined(TOO_LARGE)
      return reply
    })
    if (isTransaction && runner.refusal !== undefined) throw declined(runner.refusal.message)
    const answer = { replies, messages: keys.messages.splice(0), changed: [...keys.changedKeys] }
    const confirmation = gateway.node.ttlConfirmation.waitForKeys(answer.changed, deadlineMs)
    confirmation?.catch(() => {})
    if (confirmation !== undefined) throw declined('its default times to live may be out of date')
    if (lacksChannels) throw declined("a script publishes, and the node's channels are unknown")
    const bytes = sizeOf(answer)
    if (!fits(gateway, bytes)) throw declined(TOO_LARGE)
    if (receipt !== undefined && answer.changed.length > 0) {
      gateway.keyService.receipts.store(keys, receipt, answer)
    }
    reserve(bytes)
    return answer
  }
  try {
    // The client's node has already applied the rules of the client's consistency level to the keys
    // that it knows.
    const level = ConsistencyLevel.QUORUM
    const options = { deadlineMs, level, epoch: epochIn(passed), datacenter: origin.datacenter }
    return await gateway.keyService.transact(program, known, options)
  } finally {
    reserve(0)
    hasEnded = true
  }
}

/** Whether an answer of this size may be sent. */
function fits(gateway: RespGateway, bytes: number): boolean {
  if (bytes > gateway.forwardedAnswerBytesMax) return false
  return bytes <= SMALL_BYTES || gateway.forwardedAnswerBytes + bytes <= WAITING_BYTES_MAX
}

/** Runs a command and encodes its reply. If the reply is too large, the command is undone. */
function replyOf(operation: MultiKeyOperation, runner: CommandRunner, version: RespVersion) {
  const encoded = runner.run((keys) => {
    const reply = operation(keys)
    return reply instanceof ReplyError ? reply : encodeReply(reply, version)
  })
  return encoded instanceof ReplyError ? ([encoded.message, encoded.code] as const) : encoded
}

function sizeOf({ replies, messages, changed }: ForwardedAnswer): number {
  let bytes = forwardedBytes(messages.flat()) + forwardedBytes(changed)
  for (const reply of replies ?? []) {
    bytes += PART_BYTES + (Buffer.isBuffer(reply) ? reply.length : Buffer.byteLength(reply[0]))
  }
  return bytes
}

/** @throws CassioError if this node would refuse a command that the sender has accepted. */
function parseCommand(caller: Caller, [name, ...args]: readonly Buffer[]) {
  try {
    const { spec } = COMMANDS.get(name!.toString('latin1'))!
    return { operation: operationOf({ spec }, caller, args)!, keys: keysOf(spec, args) }
  } catch (error) {
    throw declined((error as Error).message)
  }
}

function declined(why: string): CassioError {
  return new CassioError('CASSIO_INVALID', `another node has declined the command: ${why}`)
}

function parseParams(params: unknown): ForwardedCommands {
  const { commands, watched, version, origin, receipt } = (params ??
    {}) as Partial<ForwardedCommands>
  const counts = [origin?.channels ?? [], origin?.patterns ?? []]
  const isValid =
    Array.isArray(commands) &&
    commands.every(
      (words) => Array.isArray(words) && words.length > 1 && words.every(Buffer.isBuffer),
    ) &&
    commands.every(([name]) => isKnown(name)) &&
    Array.isArray(watched) &&
    watched.every((each) => Buffer.isBuffer(each?.[0]) && typeof each[1] === 'string') &&
    (version === 2 || version === 3) &&
    typeof origin?.maxValueBytes === 'number' &&
    ['undefined', 'string'].includes(typeof origin.datacenter) &&
    (receipt === undefined || isReceipt(receipt)) &&
    counts.every(Array.isArray) &&
    counts.flat().every((each) => Buffer.isBuffer(each?.[0]) && Number.isSafeInteger(each[1]))
  if (isValid) return params as ForwardedCommands
  throw new CassioError('CASSIO_INVALID', 'another node has sent malformed commands')
}

function isKnown(name: Buffer): boolean {
  const spec = COMMANDS.get(name.toString('latin1'))?.spec
  return spec?.plan !== undefined || spec?.multiKey !== undefined
}
