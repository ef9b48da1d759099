/**
 * Runs FLUSHDB and FLUSHALL within a MULTI. The keys are listed beforehand, and the transaction
 * deletes them. If there are too many for that, the MULTI is refused.
 */

import {
  type ClientKeyspace,
  type DeleteKeysOptions,
  deleteKeys,
  type TransactionKeys,
} from '@cassiopeia/kv'
import { CassioError, kindOfKey } from '@cassiopeia/protocol'
import { Command, type CommandSpec } from './command'
import { OK, type Reply } from './protocol/reply'
import type { RespSession } from './resp-session'
import { prefixOf } from './whole-keys'

/** Limits the flushed keys. A delete in a transaction takes two Paxos rounds, and holds its value. */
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
  /** The keys of `keyspaces`. */
  private readonly listed: Buffer[] = []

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
      const old = unlisted.length > 0 ? this.listed.concat(this.named) : []
      for (const key of [...old, ...keys.changedKeys].filter(isFlushed)) {
        keys.update(key, (found) => ({ ...(found && { next: null }), reply: undefined }))
      }
      keys.flushedIds = flushedIds
      return OK
    }
    return new Command({
      ...spec,
      keysIn: () => (unlisted.length > 0 ? this.listed : []),
      multiKey: () => (keys) => flush(keys as TransactionKeys),
    })
  }

  /** Lists the keys that a flush would delete. @throws CassioError if they are too many. */
  private async list(keyspace: ClientKeyspace): Promise<void> {
    const { session, listed } = this
    this.keyspaces.set(keyspace.id, keyspace)
    const message = `a transaction can flush ${LISTED_MAX} keys; flush before MULTI instead`
    const tooMany = new CassioError('CASSIO_INVALID', message)
    const select = (keys: readonly Buffer[]): Buffer[] => {
      if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
      listed.push(...keys)
      if (listed.length > LISTED_MAX) throw tooMany
      return []
    }
    const options = { ...flushOptions(session, keyspace), select }
    await deleteKeys(session.gateway.node, options).catch((error: Error) => {
      throw error.cause === tooMany ? tooMany : error
    })
  }
}
