import {
  parseInteger,
  ROOT_USER,
  refusal,
  shown,
  syntaxError,
  wrongCount,
} from '@cassiopeia/protocol'
import { argument, block, optional } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { OK, type Reply, ReplyError, Status } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import { REDIS_VERSION } from '../server/info'
import { setName } from './client'
import { SELECT_COMMAND } from './select'

const PONG = new Status('PONG')
const RESET = new Status('RESET')
const HELLO = optional(
  block(
    'arguments',
    argument('protover', 'integer'),
    optional({
      ...block('username_password', argument('username'), argument('password')),
      token: 'AUTH',
    }),
    optional(argument('clientname', 'string', 'SETNAME')),
  ),
)
const NO_SECRET =
  'AUTH <password> called without any password configured for the default user. Are you sure your ' +
  'configuration is correct?'

export const CONNECTION_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'ping',
    arity: -1,
    flags: ['fast'],
    group: 'connection',
    since: '1.0.0',
    arguments: [optional(argument('message'))],
    summary: 'Returns PONG, or the message if there is one.',
    run: (session, [message, ...more]) => {
      if (more.length > 0) throw wrongCount('ping')
      if (session.subscriptions > 0 && session.version === 2) return ['pong', message ?? '']
      return message ?? PONG
    },
  },
  {
    name: 'echo',
    arity: 2,
    flags: ['loading', 'stale', 'fast'],
    group: 'connection',
    since: '1.0.0',
    arguments: [argument('message')],
    summary: 'Returns the message.',
    run: (_session, [message]) => message,
  },
  {
    name: 'auth',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    alone: true,
    group: 'connection',
    since: '1.0.0',
    arguments: [optional(argument('username')), argument('password')],
    summary: "Logs in with a user's password, a token, or the cluster's secret.",
    run: (session, args) => {
      if (args.length > 2) throw syntaxError()
      if (args.length === 1 && !session.gateway.node.access.hasSecret) throw refusal(NO_SECRET)
      const user = args.length === 1 ? ROOT_USER : args[0]!.toString()
      return session.auth.logIn(user, args.at(-1)!)?.then(() => OK) ?? OK
    },
  },
  {
    name: 'hello',
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    alone: true,
    group: 'connection',
    since: '6.0.0',
    arguments: [HELLO],
    summary: 'Selects the protocol version. Can also authenticate and name the connection.',
    run: (session, args) => hello(session, args),
  },
  SELECT_COMMAND,
  {
    name: 'reset',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    alone: true,
    group: 'connection',
    since: '6.2.0',
    summary: 'Resets the connection to its initial state.',
    run: (session) => {
      session.reset()
      return RESET
    },
  },
  {
    name: 'quit',
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'],
    group: 'connection',
    since: '1.0.0',
    summary: 'Closes the connection when all requests are answered.',
    run: (session) => {
      session.quit()
      return OK
    },
  },
]

/** @param from The index of the first option that has not taken effect yet. */
function hello(session: RespSession, args: Buffer[], from = 1): Reply | Promise<Reply> {
  const version =
    args[0] === undefined
      ? BigInt(session.version)
      : parseInteger(args[0], 'Protocol version is not an integer or out of range')
  if (version !== 2n && version !== 3n) {
    throw new ReplyError('NOPROTO unsupported protocol version')
  }
  // As in Redis, options take effect in order, and an error does not undo earlier options.
  for (let i = from; i < args.length; ) {
    const option = args[i]!.toString('latin1').toUpperCase()
    if (option === 'AUTH' && i + 2 < args.length) {
      const hashing = session.auth.logIn(args[i + 1]!.toString(), args[i + 2]!)
      i += 3
      if (hashing !== undefined) return hashing.then(() => hello(session, args, i))
    } else if (option === 'SETNAME' && i + 1 < args.length) {
      setName(session, args[i + 1]!)
      i += 2
    } else {
      throw refusal(`Syntax error in HELLO option '${shown(args[i]!)}'`)
    }
  }
  if (!session.isAuthorized) {
    throw session.refuseAnonymous(
      'NOAUTH HELLO must be called with the client already authenticated, ' +
        'otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the ' +
        'client and select the RESP protocol version at the same time',
    )
  }
  session.version = version === 3n ? 3 : 2
  return new Map<string, Reply>([
    ['server', 'cassiopeia'],
    ['version', REDIS_VERSION],
    ['proto', session.version],
    ['id', session.id],
    ['mode', 'standalone'],
    ['role', session.gateway.node.settings.readOnly ? 'replica' : 'master'],
    ['modules', []],
  ])
}
