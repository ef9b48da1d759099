import type { AtomicKeys, Elsewhere } from '@cassiopeia/kv'
import { parseInteger, refusal } from '@cassiopeia/protocol'
import type { MultiKeyOperation } from './command'
import { type Caller, type Command, type CommandSpec, planOn } from './command'
import { forwarderFor } from './forwarding'
import { forEach } from './key-batch'
import { RUNNING_KEY_BYTES } from './protocol/batch-window'
import type { Reply, ReplyError } from './protocol/reply'
import { isCommandError, replyErrorOf } from './protocol/reply-errors'
import type { RespSession } from './resp-session'
import { wideOptions } from './wide-transaction'

/** A command with more keys waits for memory, gets more time, and is not forwarded. */
const MANY_KEYS = 1_000

/**
 * Returns a command as an operation that a transaction or a script can run.
 * @returns undefined for commands that can be part of neither.
 * @throws ReplyError for wrong arguments.
 */
export function operationOf(
  { spec }: Pick<Command, 'spec'>,
  session: Caller,
  args: readonly Buffer[],
): MultiKeyOperation | undefined {
  const plan = planOn(spec, args)
  if (plan === undefined) return spec.multiKey?.(session, args)
  const operation = plan(args.slice(1), session.gateway.planContext, args[0]!)
  return (keys) => keys.update(args[0]!, operation)
}

/** Runs the commands of one transaction, and notices if the node refuses one of them. */
export class CommandRunner {
  /** The first error that came from the node, not from a command. It aborts the transaction. */
  refusal: ReplyError | undefined

  constructor(private readonly keys: AtomicKeys) {}

  /**
   * Runs one command. Keep calling this after a refusal: commands guess the collection elements
   * that have not been read yet, and a wrong guess may have caused the refusal. If all commands
   * run, all their guesses are checked in one round trip.
   * @returns the command's reply, or its error. A command that fails changes nothing.
   */
  run<Result>(operation: (keys: AtomicKeys) => Result): Result | ReplyError {
    try {
      return this.keys.attempt(() => operation(this.keys))
    } catch (error) {
      const reply = replyErrorOf(error as Error)
      if (!isCommandError(error)) this.refusal ??= reply
      return reply
    }
  }
}

/** Defines a command that changes several keys atomically. */
export function multiKeyCommand(
  spec: Omit<CommandSpec, 'run' | 'multiKey'> & Required<Pick<CommandSpec, 'multiKey'>>,
): CommandSpec {
  const command: CommandSpec = { ...spec, run: (session, args) => transact(session, command, args) }
  return command
}

/** Runs a command's `multiKey` as a transaction, however many keys it has. */
export function transact(
  session: RespSession,
  spec: CommandSpec,
  args: readonly Buffer[],
): Promise<Reply> {
  const operation = spec.multiKey!(session, args)
  return transactOn(session, operation, keysOf(spec, args), forwarderFor(session, spec, args))
}

/** Like `transact`, for an operation. */
export async function transactOn<Result>(
  session: RespSession,
  operation: (keys: AtomicKeys) => Result,
  keys: readonly Buffer[],
  elsewhere?: Elsewhere<Result>,
): Promise<Result> {
  const { keyService, largeTransactions, deadlineMs } = session.gateway
  const options = { client: session, level: session.level }
  if (keys.length <= MANY_KEYS)
    return keyService.transact(operation, keys, { ...options, elsewhere })
  const runningBytes = keys.length * RUNNING_KEY_BYTES
  await largeTransactions.enter(runningBytes, deadlineMs)
  try {
    const wide = wideOptions(session, keys.length)
    return await keyService.transact(operation, keys, { ...options, ...wide })
  } finally {
    largeTransactions.give(runningBytes)
  }
}

/**
 * Like `transact`, for MSET and DEL. They must also reach the replicas of a consistency level above
 * a majority.
 */
export async function writeAtomically(
  session: RespSession,
  spec: CommandSpec,
  args: readonly Buffer[],
): Promise<Reply> {
  if (session.strength !== 'more') return transact(session, spec, args)
  const { gateway, level } = session
  const keys = keysOf(spec, args)
  // These reads fail before any change, if too few replicas are up for the level.
  await forEach(session, keys, (key) => gateway.keyService.readInPlace(key, level, () => 0))
  const reply = await transact(session, spec, args)
  await forEach(session, keys, (key) => gateway.keyService.reach(key, level))
  return reply
}

/** The key positions that COMMAND shows if only the first key has a fixed position. */
export const FIRST_KEY = Object.freeze({ first: 1, last: 1, step: 1 })

export function keysOf(
  { keys, keysIn }: Pick<CommandSpec, 'keys' | 'keysIn'>,
  args: readonly Buffer[],
): readonly Buffer[] {
  if (keysIn !== undefined) return keysIn(args)
  if (keys === undefined) return []
  return args.filter((_, index) => isKeyAt(keys, index, args.length))
}

/** Like `keysOf`, but returns no keys for wrong arguments. The command reports those when it runs. */
export function namedKeysOf(spec: CommandSpec, args: readonly Buffer[]): readonly Buffer[] {
  try {
    return keysOf(spec, args)
  } catch {
    return []
  }
}

/** Whether the argument with this index is a key. @param count The number of arguments. */
export function isKeyAt(keys: CommandSpec['keys'], index: number, count: number): boolean {
  if (keys === undefined) return false
  const last = keys.last < 0 ? count + keys.last : keys.last - 1
  return index >= keys.first - 1 && index <= last && (index + 1 - keys.first) % keys.step === 0
}

/**
 * Returns the keys that follow a `numkeys` argument.
 * @param countAt The index of that argument.
 * @throws ReplyError if fewer keys follow than it says.
 */
export function countedKeys(args: readonly Buffer[], countAt: number): readonly Buffer[] {
  const message = 'Invalid arguments specified for command'
  const count = Number(parseInteger(args[countAt]!, message))
  const rest = args.slice(countAt + 1)
  if (count < 1 || count > rest.length) throw refusal(message)
  return rest.slice(0, count)
}
