import {
  type ClientKeyspace,
  checkRequest,
  type KeyNeed,
  type KeyUse,
  type Login,
  type Need,
} from '@cassiopeia/kv'
import type { CassioError, Permissions } from '@cassiopeia/protocol'
import type { Caller, CommandSpec } from './command'
import { ReplyError } from './protocol/reply'
import { isReservedChannel } from './pubsub/channel-access'
import {
  isAllowed,
  type RequiredPermission,
  requiredPermissions,
  rowOf,
} from './required-permissions'

const ACCESS_KEYS_TEXT = 'access one of the keys used as arguments'
const ACCESS_CHANNELS_TEXT = 'access one of the channels used as arguments'

/**
 * Checks a command's keyspace and permissions, with `checkRequest`. Commands of clients, of
 * transactions and of scripts all come here, except for those that `KeyRequests` serves itself.
 * @param args With the keyspace's prefix on all keys: the result of `withWholeKeys`.
 */
export function guardCommand(
  { gateway: { node }, login, isForwarded }: Pick<Caller, 'gateway' | 'login' | 'isForwarded'>,
  spec: CommandSpec,
  args: readonly Buffer[],
  keyspace: ClientKeyspace,
): void {
  // A forwarded write counts as a read, so that even a read-only node carries it out.
  const use = isForwarded === true ? 'read' : useOf(spec, args)
  // FLUSHALL is about all keyspaces, so it also works if the client's own has been dropped.
  const checked = spec.name === 'flushall' ? node.keyspace : keyspace
  checkRequest(node, use, checked, () => checkCommand(login, spec, args, keyspace))
}

function useOf({ flags, keys, keysIn, subcommands }: CommandSpec, args: readonly Buffer[]): KeyUse {
  // A subcommand without arguments, such as HELP, has no key, whatever its command's flags say.
  if (subcommands !== undefined && args.length === 1) return 'none'
  if (flags.includes('write')) return 'write'
  return (keys ?? keysIn) !== undefined || flags.includes('readonly') ? 'read' : 'none'
}

/**
 * Checks the grants that a command needs.
 * @throws ReplyError NOPERM, or another ReplyError if the keys cannot be found in the arguments.
 * @throws CassioError CASSIO_UNAUTHORIZED if the login has ended.
 */
export function checkCommand(
  login: Login,
  spec: CommandSpec,
  args: readonly Buffer[],
  keyspace: ClientKeyspace,
): void {
  if (login.isUnchecked) return
  let row: string
  let demands: readonly RequiredPermission[]
  try {
    row = rowOf(spec, args)
    demands = requiredPermissions(row, spec, args)
  } catch (error) {
    // Root may run everything and is only audited. The command itself reports bad arguments.
    if (login.permissions.isRoot) return
    throw error
  }
  const what = row.replace('|', ' ').toUpperCase()
  const unmet = demands.find((demand) => !isAllowed(demand, login.permissions, keyspace))
  if (unmet?.of === 'command') throw commandRefused(login.refuse(unmet.need, what), row)
  if (unmet?.of === 'keyspace') {
    const prefix = keyspace.id === 0 ? undefined : keyspace.prefix
    throw commandRefused(login.refuse('write-all', what, prefix), row)
  }
  if (unmet?.of === 'key')
    throw noPermission(login.refuse(unmet.need, what, unmet.name), ACCESS_KEYS_TEXT)
  if (unmet !== undefined) {
    throw noPermission(
      login.refuse(channelNeed(unmet.of, unmet.name), what, unmet.name),
      ACCESS_CHANNELS_TEXT,
    )
  }
  if (login.ended !== undefined) throw login.ended
  // Only a request that is allowed as a whole is recorded as an access.
  for (const each of demands) if (each.of === 'key') login.checkKey(each.need, what, each.name)
}

/** Checks a key that is not among a request's arguments. @throws as `checkCommand`. */
export function checkKey(login: Login, need: KeyNeed, what: string, key: Buffer): void {
  try {
    login.checkKey(need, what, key)
  } catch (error) {
    throw noPermission(error as CassioError, ACCESS_KEYS_TEXT)
  }
}

/**
 * Returns the first permission that a request lacks, and records nothing.
 * @throws ReplyError for arguments in which the keys cannot be found.
 */
export function firstUnmet(
  permissions: Permissions,
  spec: CommandSpec,
  args: readonly Buffer[],
  keyspace: ClientKeyspace,
): RequiredPermission | undefined {
  return requiredPermissions(rowOf(spec, args), spec, args).find(
    (each) => !isAllowed(each, permissions, keyspace),
  )
}

export function commandRefused(refusal: CassioError, row: string): Error {
  return noPermission(refusal, `run the '${row}' command`)
}

/** Turns a refusal into a NOPERM error: the text of Redis 7.0, then the cause and the remedy. */
function noPermission(refusal: CassioError, action: string): Error {
  const { code, message, advice } = refusal
  if (code !== 'CASSIO_FORBIDDEN') return refusal
  const text = `NOPERM this user has no permissions to ${action}: ${message}. ${advice}`
  return new ReplyError(text, code)
}

function channelNeed(use: RequiredPermission['of'], channel: Buffer): Need {
  if (!isReservedChannel(channel)) return 'channel'
  return use === 'publish' ? 'root' : 'read'
}
