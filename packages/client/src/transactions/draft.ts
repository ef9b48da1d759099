import type { Clock, Timers } from '@cassiopeia/env'
import {
  cellKind,
  cellValue,
  decodeValue,
  type GivenValue,
  isKeyspaceKey,
  KeyMap,
  type StampText,
} from '@cassiopeia/protocol'
import { checkNames, expiresAtOf, OptionNames, ttlOf } from '../call-options'
import { encodeKey, type Key } from '../keys/keys'
import { valueCell } from '../keys/values'
import { ChangePeriod } from './change-period'

/** Options for a value that a transaction sets. */
export interface TransactionWriteOptions {
  /** Milliseconds until the value expires, as for `client.set`. */
  readonly ttlMs?: number | undefined
  /** When the value expires, instead of `ttlMs`: milliseconds since the Unix epoch. */
  readonly expiresAtMs?: number | undefined
}

/**
 * The keys of the cluster as a transaction sees them. Its reads include its own changes, which
 * other clients see only once all of them are committed. A `set` or `del` after the function has
 * returned is an error, CASSIO_INVALID.
 */
export interface Transaction {
  /**
   * Reads a key. The transaction commits only if the key has not changed since.
   * @returns the key's value, or undefined when it has none.
   * @throws CassioError as `client.get` does.
   */
  get<T = unknown>(key: Key): Promise<T | undefined>
  /**
   * Sets a key when the transaction commits.
   * @throws TypeError and CassioError as `client.set` does.
   */
  set(key: Key, value: unknown, options?: TransactionWriteOptions): void
  /** Deletes a key when the transaction commits. */
  del(key: Key): void
}

export type TransactionBody<Result> = (transaction: Transaction) => Result | Promise<Result>

/** What a read has found under a key. */
export interface FoundKey {
  /**
   * The stamp of the key's last change. Undefined if the value needs no check at the commit: it is
   * from a snapshot that a node has returned, or an earlier transaction has written it and is
   * committed in the same call as this one.
   */
  readonly stamp: StampText | undefined
  readonly stored: GivenValue | undefined
}

/**
 * Reads a key for a transaction.
 * @param name The key's bytes as latin1.
 * @throws CassioError.
 */
export type FindKey = (key: Buffer, name: string) => Promise<FoundKey>

/** What a transaction has read and changed of one key. */
export interface DraftedKey {
  readonly key: Buffer
  /** Undefined if the key was not read. */
  readonly found: FoundKey | undefined
  /** The new value; null to delete the key, undefined to keep it. */
  readonly next: GivenValue | null | undefined
}

/** The keys of a transaction, indexed by each key's bytes as latin1 text. */
export type DraftedKeys = ReadonlyMap<string, DraftedKey>

interface Entry extends DraftedKey {
  /** All reads return this one object. A transfer from an account to itself relies on that. */
  readonly value: unknown
}

/** Records what one run of a transaction reads and changes. */
class Draft implements Transaction {
  /** Reads in flight are promises, so that each key is read only once. */
  private readonly entries = new KeyMap<Entry | Promise<Entry>>()
  readonly period = new ChangePeriod()

  constructor(private readonly find: FindKey) {}

  async get<T = unknown>(key: Key): Promise<T | undefined> {
    const bytes = encodeKey(key)
    const name = bytes.toString('latin1')
    let entry = this.entries.get(name)
    if (entry === undefined) {
      entry = this.find(bytes, name).then((found) => {
        const { stored } = found
        const value = stored && decodeValue(stored.kind, stored.bytes)
        return { key: bytes, found, value, next: undefined }
      })
      this.entries.set(name, entry)
    }
    return (await this.period.track(this.currentValue(name, entry))) as T | undefined
  }

  private async currentValue(name: string, entry: Entry | Promise<Entry>): Promise<unknown> {
    const { value } = await entry
    // The key may have been set while it was read.
    const now = this.entries.get(name)
    return now instanceof Promise || now === undefined ? value : now.value
  }

  set(key: Key, value: unknown, options: TransactionWriteOptions = {}): void {
    checkNames(options, OptionNames.expiry)
    const bytes = encodeKey(key)
    const [ttlMs, expiresAtMs] = [ttlOf(options, isKeyspaceKey(bytes)), expiresAtOf(options)]
    const cell = valueCell(bytes, value, { ttlMs, expiresAtMs, stamp: undefined })
    const stored = { bytes: Buffer.from(cellValue(cell, 0)), kind: cellKind(cell, 0) }
    const next = { ...stored, expiryMs: expiresAtMs ?? 0, ...(ttlMs !== undefined && { ttlMs }) }
    this.change(bytes, next, decodeValue(next.kind, next.bytes))
  }

  del(key: Key): void {
    this.change(encodeKey(key), null, undefined)
  }

  /**
   * Waits for all reads.
   * @throws the error of a read that failed.
   */
  async keys(): Promise<DraftedKeys> {
    const names = [...this.entries.keys()]
    const entries = await Promise.all(this.entries.values())
    return new KeyMap(names.map((name, i) => [name, entries[i]!]))
  }

  private change(key: Buffer, next: GivenValue | null, value: unknown): void {
    if (!this.period.admitsChange()) return
    const name = key.toString('latin1')
    const entry = this.entries.get(name)
    if (entry instanceof Promise) {
      // The key was read, so the commit must still check what was found.
      const changed = entry.then(({ found }) => ({ key, found, value, next }))
      // `get` and `keys` report a failed read.
      changed.catch(() => {})
      this.entries.set(name, changed)
      return
    }
    this.entries.set(name, { key, found: entry?.found, value, next })
  }
}

/** The result of running a transaction's function once. */
export interface Run<Result> {
  readonly keys: DraftedKeys
  /** What the function returned or threw. It counts only if the commit confirms the reads. */
  readonly ended: { readonly result: Result } | { readonly error: unknown }
  /** How long the function took, without the time that it waited for reads. */
  readonly ownMs: number
}

/**
 * Calls the function once. Its changes are discarded if it throws.
 * @throws CassioError when a key cannot be read.
 */
export async function runOnce<Result>(
  body: TransactionBody<Result>,
  find: FindKey,
  { clock, timers }: { readonly clock: Pick<Clock, 'monotonicMs'>; readonly timers: Timers },
): Promise<Run<Result>> {
  const nowMs = () => clock.monotonicMs()
  let reads = 0
  let ownMs = 0
  let sinceMs = nowMs()
  const draft = new Draft(async (key, name) => {
    if (reads === 0) ownMs += nowMs() - sinceMs
    reads += 1
    try {
      return await find(key, name)
    } finally {
      reads -= 1
      sinceMs = nowMs()
    }
  })
  let ended: Run<Result>['ended']
  try {
    ended = { result: await body(draft) }
    const sealing = draft.period.seal(timers)
    if (sealing !== undefined) await sealing
  } catch (error) {
    draft.period.discard()
    ended = { error }
  }
  if (reads === 0) ownMs += nowMs() - sinceMs
  const keys = await draft.keys()
  return { ended, keys: 'error' in ended ? withoutChanges(keys) : keys, ownMs }
}

function withoutChanges(keys: DraftedKeys): DraftedKeys {
  const read = [...keys].filter(([, { found }]) => found !== undefined)
  return new KeyMap(read.map(([name, each]) => [name, { ...each, next: undefined }]))
}
