import { refusal, wrongCount } from '@cassiopeia/protocol'
import { KEY, many } from '../arguments/command-arguments'
import type { CommandSpec } from '../command'
import { forEach } from '../key-batch'
import { NO_ARRAY, OK } from '../protocol/reply'
import type { RespSession } from '../resp-session'
import { aborted, notInMulti, Transaction } from '../transaction'
import { BLANK_VERSION, BlankKeys } from '../watching/blank-keys'
import { WatchedKeys } from '../watching/watched-keys'

const NOTHING_WATCHED: ReadonlyMap<string, string> = new Map()
const FLAGS = ['noscript', 'loading', 'stale', 'fast', 'allow_busy'] as const

export const TRANSACTION_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'multi',
    arity: 1,
    flags: FLAGS,
    group: 'transactions',
    since: '1.2.0',
    summary: 'Begins a transaction. The following commands are queued until EXEC.',
    run: (session) => {
      if (session.transaction !== undefined) throw refusal('MULTI calls can not be nested')
      session.transaction = new Transaction(session.account, session.keyspace)
      return OK
    },
  },
  {
    name: 'exec',
    // Any arguments are accepted here: as in Redis, such an EXEC fails but ends the transaction.
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    alone: true,
    group: 'transactions',
    since: '1.2.0',
    summary: 'Runs the commands since MULTI, in order.',
    run: (session, args) => {
      const { transaction, watched } = session
      // An EXEC without MULTI leaves the keys watched.
      if (transaction === undefined && args.length === 0) throw refusal('EXEC without MULTI')
      // This releases the commands' memory budget early, which is safe: EXEC's time is bounded.
      session.discard()
      if (transaction === undefined || args.length > 0) {
        throw aborted(`: ${wrongCount('exec').message.slice('ERR '.length)}`)
      }
      if (transaction.isAborted) throw aborted(' previous errors.')
      if (watched?.isIncomplete === true) throw aborted(' a WATCH that was refused.')
      for (const keyspace of watched?.keyspaces.values() ?? []) keyspace.check()
      if (watched?.blank?.mayHaveChanged() === true) return NO_ARRAY
      return transaction.run(session, watched?.versions ?? NOTHING_WATCHED)
    },
  },
  {
    name: 'discard',
    arity: 1,
    flags: FLAGS,
    group: 'transactions',
    since: '2.0.0',
    summary: 'Discards the commands since MULTI.',
    run: (session) => {
      if (session.transaction === undefined) throw refusal('DISCARD without MULTI')
      session.discard()
      return OK
    },
  },
  {
    name: 'watch',
    arity: -2,
    flags: FLAGS,
    keys: { first: 1, last: -1, step: 1 },
    alone: true,
    group: 'transactions',
    since: '2.2.0',
    arguments: [many(KEY)],
    summary: 'Watches keys: the next EXEC does nothing if one of them has changed.',
    run: async (session, keys) => {
      if (session.transaction !== undefined) throw notInMulti('WATCH')
      await watch(session, keys)
      return OK
    },
    onFailed: (session) => {
      // A WATCH within MULTI fails in Redis too, and does not abort the transaction.
      if (session.transaction === undefined) watchedBy(session).isIncomplete = true
    },
  },
  {
    name: 'unwatch',
    arity: 1,
    flags: FLAGS,
    group: 'transactions',
    since: '2.2.0',
    summary: 'Stops watching all keys.',
    run: (session) => {
      session.unwatch()
      return OK
    },
  },
]

function watchedBy(session: RespSession): WatchedKeys {
  session.watched ??= new WatchedKeys(session.account)
  return session.watched
}

async function watch(session: RespSession, keys: readonly Buffer[]): Promise<void> {
  const { keyService, node, timers, rereadKeys } = session.gateway
  const { keyspace } = session
  const watched = watchedBy(session)
  const fresh = keys.filter((key) => !watched.versions.has(key.toString('latin1')))
  watched.reserve(fresh)
  if (!watched.keyspaces.has(keyspace.id)) watched.keyspaces.set(keyspace.id, keyspace)
  const versionOf = (key: Buffer) => keyService.versionOf(key, session.level)
  const beganMs = node.nowMs()
  const versions = await forEach(session, fresh, versionOf)
  // Stop if the connection has closed meanwhile: nothing would cancel the timer of `BlankKeys`.
  if (session.watched !== watched) return
  for (const [i, key] of fresh.entries()) {
    const name = key.toString('latin1')
    watched.versions.set(name, versions[i]!)
    if (versions[i] !== BLANK_VERSION) continue
    watched.blank ??= new BlankKeys({
      timers,
      rereadKeys,
      repairLagMs: node.settings.repairLagMs,
      nowMs: () => node.nowMs(),
      versionOf,
      forEach: (names, run) => forEach(session, names, run),
    })
    watched.blank.add(name, beganMs)
  }
}
