import {
  type AccessAnswer,
  type AccessEdit,
  CassioError,
  isUserName,
  parseInteger,
  ROOT_USER,
  refusal,
  shown,
  type UserInfo,
  type UsersAnswer,
  withoutKeyspace,
  wrongCount,
  wrongUse,
} from '@cassiopeia/protocol'
import { argument, many, oneOf, optional, word } from '../../arguments/command-arguments'
import { firstUnmet } from '../../check-command'
import type { CommandSpec } from '../../command'
import { OK, type Reply } from '../../protocol/reply'
import { rowOf } from '../../required-permissions'
import type { RespSession } from '../../resp-session'
import { runSubcommand, type Subcommands } from '../../subcommands'
import { withWholeKeys } from '../../whole-keys'
import { unsupported } from '../common/unsupported'
import { parseRules } from './acl-rules'
import { ACL_CATEGORIES, commandsIn, logEntry, rootUser, userFields, userLine } from './acl-texts'

type Find = (name: string) => CommandSpec | undefined

const USERNAME = argument('username')
/** ACL LOG shows this many entries by default. These three constants have Redis' values. */
const LOG_SHOWN = 10n
const PASSWORD_BITS = 256n
const PASSWORD_BITS_MAX = 4096n

/** Defines the command ACL. It manages the same users as `cassio users` does. */
export function aclCommand(find: Find): CommandSpec {
  const subcommands: Subcommands = {
    cat: {
      arity: -2,
      arguments: [optional(argument('categoryname'))],
      summary: 'Returns the categories of commands, or the commands in one of them.',
      run: (_session, args) => categories(args, find),
    },
    deluser: {
      arity: -3,
      arguments: [many(USERNAME)],
      summary: 'Removes users from the cluster, and closes their connections.',
      run: removeUsers,
    },
    dryrun: {
      arity: -4,
      arguments: [USERNAME, argument('command'), optional(many(argument('arg')))],
      summary: 'Returns whether a user may run a command, without running it.',
      run: (session, args) => dryRun(session, args, find),
    },
    genpass: {
      arity: -2,
      arguments: [optional(argument('bits', 'integer'))],
      summary: 'Returns a random password.',
      run: generatePassword,
    },
    getuser: {
      arity: 3,
      arguments: [USERNAME],
      summary: 'Returns the rules of a user.',
      run: async (session, [given]) => {
        const user = (await usersOf(session)).find(({ name }) => name === given!.toString())
        return user && userFields(user)
      },
    },
    list: {
      arity: 2,
      summary: 'Returns all users with their rules.',
      run: async (session) => (await usersOf(session)).map(userLine),
    },
    log: {
      arity: -2,
      arguments: [optional(oneOf('operation', argument('count', 'integer'), word('RESET')))],
      summary: "Returns or deletes this node's latest refusals and failed logins.",
      run: log,
    },
    save: {
      arity: 2,
      summary: 'Does nothing, because every change of users is durable.',
      run: () => OK,
    },
    setuser: {
      arity: -3,
      arguments: [USERNAME, optional(many(argument('rule')))],
      summary: 'Adds or changes a user, in the whole cluster.',
      run: async (session, args) => {
        await edit(session, setUser(args))
        return OK
      },
    },
    users: {
      arity: 2,
      summary: 'Returns the names of all users.',
      run: async (session) => (await usersOf(session)).map(({ name }) => name),
    },
    whoami: {
      arity: 2,
      summary: "Returns the name of the connection's user.",
      run: ({ login }) => login.user,
    },
  }
  return {
    name: 'acl',
    arity: -2,
    flags: [],
    // Later requests of a pipeline wait for this command, so that they see the changed users.
    alone: true,
    group: 'server',
    since: '6.0.0',
    subcommands,
    summary: 'Manages users and their permissions.',
    run: runSubcommand('acl', subcommands),
    editOf: ([subcommand, ...args]) => {
      const name = args.length > 0 ? subcommand!.toString('latin1').toLowerCase() : ''
      if (name === 'setuser') return setUser(args)
      return name === 'deluser' ? { do: 'remove-users', names: userNames(args) } : undefined
    },
  }
}

function setUser([name, ...words]: Buffer[]): AccessEdit {
  const rules = parseRules(words, (command) => unsupported(command) !== undefined)
  return { do: 'set-user', name: name!.toString(), rules }
}

function userNames(args: Buffer[]): string[] {
  return args.map(String).filter(isUserName)
}

async function usersOf({ gateway, login }: RespSession): Promise<readonly UserInfo[]> {
  const { node, deadlineMs } = gateway
  const { users } = (await node.call('users', null, deadlineMs, login)) as UsersAnswer
  return [rootUser(node.access.hasSecret), ...users].sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** @returns how many users have changed. */
async function edit({ gateway, login }: RespSession, change: AccessEdit): Promise<number> {
  const { node, deadlineMs, repeatedLines } = gateway
  try {
    const answer = (await node.call('access', change, deadlineMs, login)) as AccessAnswer
    // The members that lack the change are logged, because Redis' reply has no field for them.
    if (answer.pending.length > 0) {
      const members = answer.pending.join(', ')
      repeatedLines.warn('a change of users has not reached all members yet', { members })
    }
    return answer.changed
  } catch (error) {
    const { code, message, advice, applied } = error as CassioError
    if (code !== 'CASSIO_REFUSED' || advice === undefined) throw error
    throw new CassioError(code, `${message}. ${advice}`, { applied })
  }
}

function removeUsers(session: RespSession, args: Buffer[]): Reply | Promise<Reply> {
  const names = userNames(args)
  if (names.includes(ROOT_USER)) throw refusal(`The '${ROOT_USER}' user cannot be removed`)
  if (names.length === 0 || !session.gateway.node.access.hasSecret) return 0
  return edit(session, { do: 'remove-users', names })
}

function categories([name, ...more]: Buffer[], find: Find): Reply {
  if (more.length > 0) throw wrongUse('ACL', 'cat')
  if (name === undefined) return [...ACL_CATEGORIES.keys()]
  const isIn = ACL_CATEGORIES.get(name.toString('latin1').toLowerCase())
  if (isIn === undefined) throw refusal(`Unknown category '${shown(name)}'`)
  return commandsIn(isIn, find)
}

function dryRun(session: RespSession, [name, command, ...args]: Buffer[], find: Find): Reply {
  const { directory } = session.gateway.node.access
  const user = directory.find(name!.toString())
  if (user === undefined && name!.toString() !== ROOT_USER) {
    throw refusal(`User '${shown(name!)}' not found`)
  }
  const spec = find(command!.toString('latin1').toLowerCase())
  if (spec === undefined) throw refusal(`Command '${shown(command!)}' not found`)
  const count = args.length + 1
  if (spec.arity >= 0 ? count !== spec.arity : count < -spec.arity) throw wrongCount(spec.name)
  if (user === undefined) return OK
  const { keyspace } = session
  const whole = withWholeKeys(keyspace, spec, args)
  const unmet = firstUnmet(directory.permissionsOf(user), spec, whole, keyspace)
  const isWithheld = spec.name.startsWith('flush') && user.withheld.includes('flush')
  if (isWithheld || unmet?.of === 'command' || unmet?.of === 'keyspace') {
    return `This user has no permissions to run the '${rowOf(spec, args)}' command`
  }
  if (unmet === undefined) return OK
  const [kind, bytes] =
    unmet.of === 'key' ? ['key', withoutKeyspace(unmet.name)] : ['channel', unmet.name]
  return `This user has no permissions to access the '${shown(bytes)}' ${kind}`
}

function generatePassword({ gateway }: RespSession, [given, ...more]: Buffer[]): Reply {
  if (more.length > 0) throw wrongUse('ACL', 'genpass')
  const bits = given === undefined ? PASSWORD_BITS : parseInteger(given)
  if (bits < 1n || bits > PASSWORD_BITS_MAX) {
    throw refusal(
      'ACL GENPASS argument must be the number of bits for the output password, ' +
        `a positive number up to ${PASSWORD_BITS_MAX}`,
    )
  }
  const bytes = gateway.random.bytes(Math.ceil(Number(bits) / 8))
  return bytes.toString('hex').slice(0, Math.ceil(Number(bits) / 4))
}

function log({ gateway: { node }, login }: RespSession, [given, ...more]: Buffer[]): Reply {
  if (more.length > 0) throw wrongUse('ACL', 'log')
  const { audit } = node.access
  if (given?.toString('latin1').toLowerCase() === 'reset') {
    audit.forgetRefusals()
    login.note('change', 'ACL LOG RESET')
    return OK
  }
  const count = Math.max(0, Number(given === undefined ? LOG_SHOWN : parseInteger(given)))
  return audit.refusals.slice(0, count).map((entry) => logEntry(entry, node.wallMs()))
}
