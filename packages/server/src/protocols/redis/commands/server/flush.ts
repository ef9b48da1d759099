import { CassioError, syntaxError } from '@cassiopeia/protocol'
import { deleteKeys } from '../../../../replication/coordinator/delete-keys'
import { oneOf, optional, word } from '../../arguments/command-arguments'
import { commandRefused } from '../../check-command'
import type { CommandSpec } from '../../command'
import { OK, type Reply } from '../../protocol/reply'
import { mayFlush } from '../../required-permissions'
import type { RespSession } from '../../resp-session'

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
}))

async function flush(name: string, session: RespSession, args: Buffer[]): Promise<Reply> {
  const isKnown = args.every((arg) => /^(a?sync)$/i.test(arg.toString('latin1')))
  if (args.length > 1 || !isKnown) throw syntaxError()
  const {
    gateway: { node },
    login,
  } = session
  if (node.access.directory.find(login.user)?.withheld.includes('flush')) {
    login.note('refusal', name.toUpperCase(), { need: 'flush' }, 'CASSIO_FORBIDDEN')
    const advice = `An administrator can allow it: ACL SETUSER ${login.user} +flushall`
    const message = `the user ${login.user} may not delete all keys with one command`
    throw commandRefused(new CassioError('CASSIO_FORBIDDEN', message, { advice }), name)
  }
  if (name === 'flushdb') session.keyspace.check()
  login.note('write', name.toUpperCase())
  let deletedBefore = 0
  for (const keyspace of name === 'flushdb' ? [session.keyspace] : node.keyspace.all()) {
    if (keyspace.isDropped || !mayFlush(login.permissions, keyspace)) continue
    deletedBefore = await deleteKeys(node, {
      ...(keyspace.id !== 0 && { prefix: keyspace.prefix }),
      level: session.levelIn(keyspace),
      timeoutMs: node.settings.respTimeoutMs,
      isWanted: () => !session.closed,
      deletedBefore,
    })
  }
  return OK
}
