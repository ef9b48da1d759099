/**
 * Runs FLUSHDB and FLUSHALL within a MULTI.
 *
 * A few keys are listed beforehand, and the transaction deletes them. More keys do not fit into a
 * transaction, so they are *swept*:
 *
 * 1. The transaction locks the keys that it uses or watches, and runs its commands. If a watched
 *    key has changed, or the node refuses a command, nothing has been deleted.
 * 2. All other keys are deleted as by a plain flush. Clients that need a locked key wait.
 * 3. The transaction commits, which flushes and changes its own keys.
 *
 * The sweep ends before the commit, so later reads find no old key, and later writes are kept.
 *
 * Rejected: sweeping after the commit. The sweep would either delete later writes, or spare every
 * old value that a client has changed meanwhile, such as a busy counter.
 */

import {
  type ClientKeyspace,
  type DeleteKeysOptions,
  deleteKeys,
  nameOf,
  type TransactionKeys,
  type TransactOptions,
} from '@cassiopeia/kv'
import { CassioError, kindOfKey } from '@cassiopeia/protocol'
import { Command, type CommandSpec } from './command'
import { NO_ARRAY, OK, type Reply } from './protocol/reply'
import type { RespSession } from './resp-session'
import { prefixOf } from './whole-keys'
import { exceedsLimit, wideOptions } from './wide-transaction'

/** More keys are swept. A delete in a transaction takes two Paxos rounds, and holds its value. */
const LISTED_MAX = 1_000

export function flushOptions(session: RespSession, keyspace: ClientKeyspace): DeleteKeysOptions {
  return {
    ...(keyspace.id !== 0 && { prefix: keyspace.prefix }),
    level: session.levelIn(keyspace),
    timeoutMs: session.gateway.node.settings.respTimeoutMs,
  }
}

export class TransactionFlushes {
  private readonly keyspaces = new Map<number, ClientKeyspace>()
  /** The keys of `keyspaces`. Undefined if they are swept. */
  private listed: Buffer[] | undefined = []
  private keyCount = 0
  /** How long the listing took. A sweep scans as long, even if it finds mostly tombstones. */
  private scanMs = 0
  private sweep: { readonly done: Promise<void>; readonly sparedCount: number } | undefined

  /** @param named The keys that the transaction names. They are deleted even if not listed. */
  constructor(
    private readonly session: RespSession,
    readonly named: readonly Buffer[],
  ) {}

  has({ id }: ClientKeyspace): boolean {
    return this.keyspaces.has(id)
  }

  /** Returns a command that empties these keyspaces within the transaction. */
  async add(spec: CommandSpec, keyspaces: readonly ClientKeyspace[]): Promise<Command> {
    // After an earlier flush, a keyspace has only the keys that the transaction has written.
    const unlisted = keyspaces.filter((each) => !this.has(each))
    for (const keyspace of unlisted) await this.list(keyspace)
    const flushedIds = new Set(this.keyspaces.keys())
    const isFlushed = (key: Buffer) =>
      kindOfKey(key).scans === 'all' && keyspaces.some(({ prefix }) => prefixOf(key).equals(prefix))
    const flush = (keys: TransactionKeys): Reply => {
      const old = unlisted.length > 0 ? (this.listed?.concat(this.named) ?? keys.loadedKeys) : []
      for (const key of [...old, ...keys.changedKeys].filter(isFlushed)) {
        keys.update(key, (found) => ({ ...(found && { next: null }), reply: undefined }))
      }
      keys.flushedIds = flushedIds
      return OK
    }
    return new Command({
      ...spec,
      keysIn: () => (unlisted.length > 0 ? (this.listed ?? []) : []),
      multiKey: () => (keys) => flush(keys as TransactionKeys),
    })
  }

  /** Counts and lists the keys that a flush would delete. */
  private async list(keyspace: ClientKeyspace): Promise<void> {
    const { session } = this
    const { node } = session.gateway
    const beganMs = node.nowMs()
    this.keyspaces.set(keyspace.id, keyspace)
    const select = (keys: readonly Buffer[]): Buffer[] => {
      if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
      this.keyCount += keys.length
      if (this.keyCount > LISTED_MAX) this.listed = undefined
      this.listed?.push(...keys)
      return []
    }
    await deleteKeys(node, { ...flushOptions(session, keyspace), select })
    this.scanMs += node.nowMs() - beganMs
  }

  /** Returns the options for the transaction, which has this many known keys. */
  optionsFor(
    knownCount: number,
  ): Pick<TransactOptions<Reply>, 'extraKeys' | 'deadlineMs' | 'whileLocked'> {
    if (this.listed !== undefined) return wideOptions(this.session, knownCount)
    const { extraKeys, deadlineMs } = wideOptions(this.session, knownCount, this.keyCount)
    return {
      extraKeys,
      deadlineMs: deadlineMs + 2 * this.scanMs,
      whileLocked: async (replies, locked, renew) => {
        // There are no replies if a watched key has changed.
        if (replies === undefined) return
        this.sweep ??= { done: this.deleteOthers(locked, renew), sparedCount: locked.size }
        // A script that runs again must not find that a key was swept before its place.
        if (locked.size > this.sweep.sparedCount) throw interrupted()
        await this.sweep.done
      },
    }
  }

  /** Goes on even if the client disconnects, so that the transaction is not left half done. */
  private async deleteOthers(
    locked: ReadonlyMap<string, Buffer>,
    renew: () => boolean,
  ): Promise<void> {
    const { session } = this
    const select = (keys: readonly Buffer[]): Buffer[] => {
      if (!renew()) throw interrupted()
      return keys.filter((key) => !locked.has(nameOf(key)))
    }
    for (const keyspace of this.keyspaces.values()) {
      if (keyspace.isDropped) continue
      const options = { ...flushOptions(session, keyspace), select, isWanted: renew }
      await deleteKeys(session.gateway.node, options)
    }
  }

  /** Runs the transaction. Once a sweep has begun, no answer claims that nothing has changed. */
  async run(transact: () => Promise<Reply>): Promise<Reply> {
    try {
      const reply = await transact()
      if (reply === NO_ARRAY && this.sweep !== undefined) throw interrupted()
      return reply
    } catch (error) {
      if (this.sweep !== undefined) {
        // No delete may overtake the client's next command.
        await this.sweep.done.catch(() => {})
        const { code, message } = error as CassioError
        throw new CassioError(code, `the flush had begun: ${message}`, { applied: 'unknown' })
      }
      if (!exceedsLimit(error) || !this.listed?.length) throw error
      // The values of the listed keys may be more than a transaction can read.
      this.listed = undefined
      return this.run(transact)
    }
  }
}

function interrupted(): CassioError {
  return new CassioError('CASSIO_FAILED', 'the transaction has lost its locks')
}
