import { ownMachineAddress } from '@cassiopeia/kv'
import { ownRefusal, parseInteger, refusal, shown, syntaxError } from '@cassiopeia/protocol'
import { argument, block, many, oneOf, optional, word } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { OK, type Reply, Verbatim } from '../../protocol/reply'
import type { ConnectedClient, RespGateway } from '../../resp-gateway'
import type { RespSession } from '../../resp-session'
import { runSubcommand, type Subcommands } from '../../subcommands'

const NAME_BYTES_MAX = 256
const DETAILS = ['lib-name', 'lib-ver']
/** The types of clients that Redis distinguishes. Only 'normal' and 'pubsub' occur here. */
const TYPES = ['normal', 'master', 'slave', 'replica', 'pubsub']

const SUBCOMMANDS: Subcommands = {
  getname: {
    arity: 2,
    summary: "Returns the connection's name.",
    run: (session) => (session.name === '' ? undefined : session.name),
  },
  id: { arity: 2, summary: "Returns the connection's number.", run: (session) => session.id },
  info: {
    arity: 2,
    summary: 'Returns information about this connection.',
    run: (session) => new Verbatim(`${describe(session.gateway, session)}\n`),
  },
  list: {
    arity: -2,
    arguments: [
      optional({
        ...oneOf('type', ...TYPES.map((type) => word(type.toUpperCase()))),
        token: 'TYPE',
      }),
      optional({ ...block('id', many(argument('client-id', 'integer'))), token: 'ID' }),
    ],
    summary: 'Returns information about all connections to this node that use the Redis protocol.',
    run: list,
  },
  setinfo: {
    arity: 4,
    arguments: [argument('option'), argument('value')],
    summary: "Sets the name (LIB-NAME) or the version (LIB-VER) of the client's library.",
    run: (session, [option, value]) => {
      const name = option!.toString('latin1').toLowerCase()
      if (!DETAILS.includes(name)) throw refusal(`Unrecognized option '${shown(option!)}'`)
      session.library.set(name, parseName(value!, name))
      return OK
    },
  },
  setname: {
    arity: 3,
    arguments: [argument('connection-name')],
    summary: "Sets the connection's name.",
    run: (session, [name]) => {
      setName(session, name!)
      return OK
    },
  },
}

export const CLIENT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'client',
    arity: -2,
    flags: [],
    group: 'connection',
    since: '2.4.0',
    subcommands: SUBCOMMANDS,
    summary: 'Commands about connections.',
    run: runSubcommand('client', SUBCOMMANDS),
  },
]

export function setName(session: RespSession, name: Buffer): void {
  session.name = parseName(name, 'Client names')
}

function parseName(bytes: Buffer, what: string): string {
  const name = bytes.toString('latin1')
  if (/[^!-~]/.test(name)) {
    throw refusal(`${what} cannot contain spaces, newlines or special characters.`)
  }
  if (name.length > NAME_BYTES_MAX) {
    throw ownRefusal(`${what} cannot have more than ${NAME_BYTES_MAX} bytes`)
  }
  return name
}

function list(session: RespSession, [filter, ...values]: Buffer[]): Reply {
  const { user, permissions } = session.login
  const isShown = (each: ConnectedClient) => permissions.has('users') || each.login.user === user
  const sessions = [...session.gateway.sessions].filter(isShown)
  const by = filter?.toString('latin1').toLowerCase()
  if (by === undefined) return lines(session, sessions)
  if (by === 'type' && values.length === 1) {
    const type = values[0]!.toString('latin1').toLowerCase()
    if (!TYPES.includes(type)) throw refusal(`Unknown client type '${shown(values[0]!)}'`)
    const isOfType = (each: ConnectedClient) =>
      type === (each.subscriptions > 0 ? 'pubsub' : 'normal')
    return lines(session, sessions.filter(isOfType))
  }
  if (by !== 'id' || values.length === 0) throw syntaxError()
  const ids = values.map((value) => parseInteger(value, 'Invalid client ID'))
  const byId = new Map(sessions.map((each) => [BigInt(each.id), each]))
  return lines(
    session,
    [...new Set(ids)].flatMap((id) => byId.get(id) ?? []),
  )
}

function lines({ gateway }: RespSession, sessions: readonly ConnectedClient[]): Verbatim {
  return new Verbatim(sessions.map((session) => `${describe(gateway, session)}\n`).join(''))
}

/** Describes a connection in one line of `field=value`, which tools parse. */
function describe(gateway: RespGateway, session: ConnectedClient): string {
  const { id, remote, name, library, version, startedMs, receivedMs, lastCommand } = session
  const nowMs = gateway.node.nowMs()
  const multi = session.transaction ?? session.executing
  const flags = [session.subscriptions > 0 && 'P', multi && 'x', session.isBlocked && 'b']
  const fields = {
    id,
    addr: remote,
    laddr: ownMachineAddress(gateway.node.settings),
    name,
    age: Math.floor((nowMs - startedMs) / 1000),
    idle: Math.floor((nowMs - receivedMs) / 1000),
    flags: flags.filter(Boolean).join('') || 'N',
    db: session.keyspace.number,
    sub: session.subscribed?.channels.size ?? 0,
    psub: session.subscribed?.patterns.size ?? 0,
    multi: multi?.commandCount ?? -1,
    omem: session.outputBytes,
    cmd: lastCommand,
    user: session.login.user,
    resp: version,
    'lib-name': library.get('lib-name') ?? '',
    'lib-ver': library.get('lib-ver') ?? '',
  }
  return Object.entries(fields)
    .map(([field, value]) => `${field}=${value}`)
    .join(' ')
}
