import { NodeRefusal, ReplyError } from './reply'

/** An error message repeats at most this many bytes of an argument. */
const SHOWN_BYTES_MAX = 128

/** The start of an argument, for error messages. Like a C string, it ends at a zero byte. */
export function shown(argument: Buffer, bytesMax = SHOWN_BYTES_MAX): string {
  return argument.toString('utf8', 0, Math.min(bytesMax, argument.length)).split('\0', 1)[0]!
}

/**
 * Refuses a request that Redis would refuse too. Use Redis' exact message: clients compare the
 * whole text.
 */
export function refusal(text: string): ReplyError {
  return new ReplyError(`ERR ${text}`)
}

export const syntaxError = () => refusal('syntax error')

export const wrongCount = (command: string) =>
  refusal(`wrong number of arguments for '${command}' command`)

/**
 * The error for a subcommand whose arguments do not fit together.
 * @param subcommand The subcommand's name, as the client wrote it.
 */
export const wrongUse = (family: string, subcommand: string) =>
  refusal(
    `unknown subcommand or wrong number of arguments for '${subcommand}'. Try ${family} HELP.`,
  )

/**
 * Refuses a request that Redis would accept. The text contains our error code, so that programs can
 * tell the difference.
 */
export function ownRefusal(text: string): ReplyError {
  return new NodeRefusal(`ERR CASSIO_INVALID ${text}`)
}
