import { type ClientKeyspace, deleteKeys, type UserDirectory } from '@cassiopeia/kv'
import { CassioError, syntaxError } from '@cassiopeia/protocol'
import { oneOf, optional, word } from '../../arguments/command-arguments'
import { commandRefused } from '../../check-command'
import type { CommandSpec } from '../../command'
import { OK, type Reply } from '../../protocol/reply'
import { mayFlush } from '../../required-permissions'
import type { RespSession } from '../../resp-session'
import { flushOptions } from '../../transaction-flushes'

const MODE = optional(oneOf('mode', word('ASYNC'), word('SYNC')))

export const FLUSH_COMMANDS: readonly CommandSpec[] = ['flushdb', 'flushall'].map((name) => ({
  name,
  arity: -1,
  flags: ['write'],
  alone: true,
  group: 'server',
  since: '1.0.0',
  arguments: [MODE],
  summary: `Deletes all keys of ${name === 'flushdb' ? 'the keyspace' : 'all keyspaces'}, one by one. Returns OK when all are deleted, even with ASYNC.`,
  run: (session, args) => flush(name, session, args),
  admitFlush: (...call) => admit(name, ...call),
}))

/** Checks and audits a flush, and returns the keyspaces that it empties. */
function admit(
  name: string,
  session: RespSession,
  args: Buffer[],
  selected: ClientKeyspace,
  users: UserDirectory,
): ClientKeyspace[] {
  const isKnown = args.every((arg) => /^(a?sync)$/i.test(arg.toString('latin1')))
  if (args.length > 1 || !isKnown) throw syntaxError()
  const {
    gateway: { node },
    login,
  } = session
  if (users.find(login.user)?.withheld.includes('flush')) {
    login.note('refusal', name.toUpperCase(), { need: 'flush' }, 'CASSIO_FORBIDDEN')
    const advice = `An administrator can allow it: ACL SETUSER ${login.user} +flushall`
    const message = `the user ${login.user} may not delete all keys with one command`
    throw commandRefused(new CassioError('CASSIO_FORBIDDEN', message, { advice }), name)
  }
  if (name === 'flushdb') selected.check()
  login.note('write', name.toUpperCase())
  const named = name === 'flushdb' ? [selected] : [...node.keyspace.all()]
  return named.filter((each) => !each.isDropped && mayFlush(login.permissions, each))
}

async function flush(name: string, session: RespSession, args: Buffer[]): Promise<Reply> {
  const { node } = session.gateway
  let deletedBefore = 0
  for (const keyspace of admit(name, session, args, session.keyspace, node.access.directory)) {
    if (keyspace.isDropped || !mayFlush(session.login.permissions, keyspace)) continue
    deletedBefore = await deleteKeys(node, {
      ...flushOptions(session, keyspace),
      isWanted: () => !session.closed,
      deletedBefore,
    })
  }
  return OK
}
