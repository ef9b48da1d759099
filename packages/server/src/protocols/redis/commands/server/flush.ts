import { CassioError, kindOfKey, syntaxError } from '@cassiopeia/protocol'
import { deleteKeys, deletionLevel } from '../../../../replication/coordinator/delete-keys'
import type { ClientKeyspace } from '../../../../services/keys/client-keyspace'
import { oneOf, optional, word } from '../../arguments/command-arguments'
import { commandRefused } from '../../check-command'
import { Command, type CommandSpec, type Flushes, type MultiKeyOperation } from '../../command'
import { scanKeys } from '../../key-scan'
import { OK, type Reply } from '../../protocol/reply'
import { mayFlush } from '../../required-permissions'
import type { RespSession } from '../../resp-session'
import { prefixOf } from '../../whole-keys'

/** The flushes of a transaction delete at most this many keys, so that it commits in time. */
const ATOMIC_KEYS_MAX = 1_000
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
  atomicFlush,
}))

/** Checks and audits a flush, and returns the keyspaces that it empties. */
function admit(
  name: string,
  session: RespSession,
  args: Buffer[],
  selected: ClientKeyspace,
): ClientKeyspace[] {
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
  if (name === 'flushdb') selected.check()
  login.note('write', name.toUpperCase())
  const named = name === 'flushdb' ? [selected] : [...node.keyspace.all()]
  return named.filter((each) => !each.isDropped && mayFlush(login.permissions, each))
}

async function flush(name: string, session: RespSession, args: Buffer[]): Promise<Reply> {
  const { node } = session.gateway
  let deletedBefore = 0
  for (const keyspace of admit(name, session, args, session.keyspace)) {
    if (keyspace.isDropped || !mayFlush(session.login.permissions, keyspace)) continue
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

/**
 * Lists the keys that a flush would delete, and returns a command that deletes them within a
 * transaction. Other keys that clients create after the listing stay, as during any flush.
 * @throws CassioError CASSIO_INVALID if there are too many keys.
 */
async function atomicFlush(
  session: RespSession,
  { spec }: Command,
  args: Buffer[],
  selected: ClientKeyspace,
  flushes: Flushes,
): Promise<Command> {
  const { node } = session.gateway
  const keyspaces = admit(spec.name, session, args, selected)
  const listed: Buffer[] = []
  // After an earlier flush, a keyspace has only the keys that the transaction has written.
  const unlisted = keyspaces.filter(({ id }) => !flushes.listedIds.has(id))
  for (const keyspace of unlisted) {
    flushes.listedIds.add(keyspace.id)
    const level = deletionLevel(node.view, session.levelIn(keyspace))
    let from = 0
    do {
      const page = await scanKeys(session, keyspace, from, ATOMIC_KEYS_MAX, undefined, level)
      flushes.listedCount += page.keys.length
      if (flushes.listedCount > ATOMIC_KEYS_MAX) {
        throw new CassioError('CASSIO_INVALID', `a transaction can flush ${ATOMIC_KEYS_MAX} keys`)
      }
      for (const name of page.keys) listed.push(keyspace.wholeKey(name))
      from = page.next
    } while (from !== 0)
  }
  const isFlushed = (key: Buffer) =>
    kindOfKey(key).scans === 'all' && keyspaces.some(({ prefix }) => prefixOf(key).equals(prefix))
  const named = unlisted.length > 0 ? flushes.named : []
  const operation: MultiKeyOperation = (keys) => {
    const all = [...listed, ...named, ...keys.changedKeys].filter(isFlushed)
    for (const key of all)
      keys.update(key, (found) => ({ ...(found && { next: null }), reply: undefined }))
    return OK
  }
  return new Command({ ...spec, keysIn: () => listed, multiKey: () => operation })
}
