import { refusal, shown, wrongCount } from '@cassiopeia/protocol'
import type { ClientStatus, Command } from '../command'
import type { ReplyError } from '../protocol/reply'
import type { RequestReader } from '../protocol/request-reader'
import { COMMANDS } from './.'
import { unsupported } from './common/unsupported'

const WHILE_SUBSCRIBED: ReadonlySet<string> = new Set([
  ...['subscribe', 'psubscribe', 'unsubscribe', 'punsubscribe'],
  ...['ping', 'quit', 'reset'],
])
/** The error for an unknown command repeats at most this many characters of its arguments. */
const ARGUMENTS_SHOWN_MAX = 128

/**
 * Finds the command that a request names.
 * @returns an error if the client may not run it now.
 */
export function findCommand(request: RequestReader, client: ClientStatus): Command | ReplyError {
  const { isAuthorized, subscriptions, version } = client
  const name = request.commandName()
  const command = COMMANDS.get(name)
  if (!isAuthorized && command?.spec.flags.includes('no_auth') !== true) {
    const advice = name === 'sentinel' ? ' Give the client a login for its Sentinels, too.' : ''
    return client.refuseAnonymous(`NOAUTH Authentication required.${advice}`)
  }
  if (command === undefined) return unsupported(name) ?? unknownCommand(request)
  const { arity } = command.spec
  const { count } = request
  if (arity >= 0 ? count !== arity : count < -arity) return wrongCount(name)
  if (subscriptions > 0 && version === 2 && !WHILE_SUBSCRIBED.has(name)) {
    return refusal(
      `Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are ` +
        'allowed in this context',
    )
  }
  return command
}

function unknownCommand(request: RequestReader): ReplyError {
  let args = ''
  for (let i = 1; i < request.count && args.length < ARGUMENTS_SHOWN_MAX; i += 1) {
    args += `'${shown(wordAt(request, i), ARGUMENTS_SHOWN_MAX - args.length)}' `
  }
  const name = shown(wordAt(request, 0))
  return refusal(`unknown command '${name}', with args beginning with: ${args}`)
}

function wordAt({ source, starts, ends }: RequestReader, index: number): Buffer {
  return source.subarray(starts[index], ends[index])
}
