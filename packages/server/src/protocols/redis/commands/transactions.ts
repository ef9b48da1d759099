import { KEY, many } from '../arguments/command-arguments'
import type { CommandSpec } from '../command'
import { forEach } from '../key-batch'
import { refusal, wrongCount } from '../protocol/refusals'
import { OK } from '../protocol/reply'
import { aborted, notInMulti, Transaction } from '../transaction'
import { WatchedKeys } from '../watched-keys'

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
    // Redis also ends the transaction if EXEC has arguments.
    arity: -1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    alone: true,
    group: 'transactions',
    since: '1.2.0',
    summary: 'Runs the commands since MULTI, in order.',
    run: (session, args) => {
      const { transaction, watched } = session
      // A stray EXEC leaves the keys watched.
      if (transaction === undefined && args.length === 0) throw refusal('EXEC without MULTI')
      // EXEC lasts a bounded time, so its commands need not be counted meanwhile.
      session.discard()
      if (transaction === undefined || args.length > 0) {
        throw aborted(`: ${wrongCount('exec').message.slice('ERR '.length)}`)
      }
      if (transaction.isAborted) throw aborted(' previous errors.')
      if (watched?.isIncomplete === true) throw aborted(' a WATCH that was refused.')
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
      const { keyService } = session.gateway
      session.watched ??= new WatchedKeys(session.account)
      const { versions } = session.watched
      const fresh = keys.filter((key) => !versions.has(key.toString('latin1')))
      session.watched.reserve(fresh)
      const stamps = await forEach(session, fresh, (key) =>
        keyService.versionOf(key, session.level),
      )
      fresh.forEach((key, i) => {
        versions.set(key.toString('latin1'), stamps[i]!)
      })
      return OK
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
