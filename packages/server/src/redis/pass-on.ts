import { CassioError } from '@cassiopeia/protocol'
import type { ForwardedLogin } from '../access/login'
import type { Caller, CommandSpec } from './command'
import { Encoded, type Reply } from './protocol/reply'

/**
 * Commands that are forwarded to another node. If clients of several nodes keep changing the same
 * keys, the nodes' atomic operations would interrupt each other. One node therefore executes them
 * all.
 */
export interface PassedCommands {
  /** Each command with its name. */
  readonly commands: readonly (readonly Buffer[])[]
  /** The watched keys, each with the version that it had at WATCH. */
  readonly watched: readonly (readonly [Buffer, string])[]
  readonly version: 2 | 3
  /**
   * The commands have been checked. The other node checks the calls that scripts make against this
   * login. Absent if there is nothing to check or to audit.
   */
  readonly login?: ForwardedLogin | undefined
}

/**
 * Lets another node execute commands.
 * @returns undefined if this node should execute them itself.
 */
export function passOn(
  { gateway, version, login }: Caller,
  commands: PassedCommands['commands'],
  watched: PassedCommands['watched'],
  deadlineMs: number,
): Promise<readonly Encoded[] | null> | undefined {
  const plain: PassedCommands = { commands, watched, version }
  const params = login.isUnchecked ? plain : { ...plain, login: login.forwarded() }
  const answer = gateway.others.askMeetingNode('resp', params, deadlineMs)
  return answer?.then((replies) => {
    if (replies === null) return null
    const isSound = Array.isArray(replies) && replies.every((each) => Buffer.isBuffer(each))
    if (isSound) return replies.map((bytes) => new Encoded(bytes as Buffer))
    throw new CassioError('CASSIO_PROTOCOL', 'the answer is malformed', { applied: 'unknown' })
  })
}

/** Returns a command's words in the form in which it is forwarded. */
export function wordsOf(
  caller: Caller,
  spec: CommandSpec,
  args: readonly Buffer[],
): readonly Buffer[] {
  return spec.passedAs?.(caller, args) ?? [Buffer.from(spec.name), ...args]
}

/** Returns the function that forwards a single command. */
export function elsewhereFor(caller: Caller, spec: CommandSpec, args: readonly Buffer[]) {
  return (deadlineMs: number): Promise<Reply> | undefined =>
    passOn(caller, [wordsOf(caller, spec, args)], [], deadlineMs)?.then((replies) => replies![0])
}
