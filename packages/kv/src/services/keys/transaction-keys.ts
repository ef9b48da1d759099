import { firstCellValue, type Generation, headerOf } from '@cassiopeia/collections'
import {
  CassioError,
  checkSizes,
  HEADER_KIND,
  invariant,
  isColocatedKey,
  KeyMap,
  keyspaceIdOfKey,
  type StampText,
  type StoredValue,
} from '@cassiopeia/protocol'
import { nameOf, type TransactionView } from '../../replication/transactions/transaction-view'
import {
  type FoundCollection,
  type FoundValue,
  foundWith,
  type KeyOperation,
  versionIn,
} from './key-operation'
import type { NextValues } from './next-values'

/** Limits the bytes that a transaction publishes. `MESSAGE_BYTES` is added for each message. */
const MESSAGES_BYTES_MAX = 64 * 1024 * 1024
const MESSAGE_BYTES = 512

type Message = readonly [channel: Buffer, message: Buffer]

/** A transaction's view of the keys. The transaction may rerun, and only its last run counts. */
export interface AtomicKeys {
  /** The keys that have been changed so far. */
  readonly changedKeys: Iterable<Buffer>
  /** The changed keys that had no value before. */
  readonly newKeys: readonly Buffer[]
  /** The ids of the keyspaces that the transaction has flushed so far. */
  readonly flushedIds?: ReadonlySet<number> | undefined
  hasChanged(key: Buffer): boolean
  find(key: Buffer): FoundValue | undefined
  /** @throws the errors of `operation`, or CASSIO_VALUE_TOO_LARGE. Nothing has changed then. */
  update<Result>(key: Buffer, operation: KeyOperation<Result>): Result
  /**
   * Moves a value to another key of the same keyspace. This is the only way to move a large
   * collection, whose key holds just a *header* that refers to the elements. The collection's first
   * cell names the key that has the header. That cell must change in the same transaction, or the
   * elements would be removed as garbage. The quota applies only if `from` is a hidden key, under
   * which `Staging` has built the collection. @param value The value that `from` has, or its next
   * one. @throws as `update`.
   */
  move(from: Buffer, to: Buffer, value: StoredValue): void
  /** Begins a large collection without elements, which `update` may then store under the key. */
  create(key: Buffer, type: number): FoundCollection
  /**
   * Publishes a message once all changes have taken effect.
   * @throws CassioError CASSIO_VALUE_TOO_LARGE if the messages of the transaction are too large.
   */
  publish(channel: Buffer, message: Buffer): void
  /** Runs a function. If it throws, its changes and messages are undone, and this rethrows. */
  attempt<Result>(run: () => Result): Result
}

export class TransactionKeys implements AtomicKeys {
  readonly messages: Message[] = []
  /** The changed keys, for clients that wait for a change. */
  readonly changed = new KeyMap<Buffer>()
  readonly newKeys: Buffer[] = []
  flushedIds: ReadonlySet<number> | undefined
  private messagesBytes = 0

  constructor(
    private readonly view: TransactionView,
    private readonly values: NextValues,
  ) {}

  get changedKeys(): Iterable<Buffer> {
    return this.changed.values()
  }

  hasChanged(key: Buffer): boolean {
    return this.changed.has(nameOf(key))
  }

  find(key: Buffer): FoundValue | undefined {
    checkSizes(key)
    return foundWith(this.view.elements!, key, this.view.find(key))
  }

  /** The stamp of the key's last change, even if it has no value. See `FoundValue.stamp`. */
  stampOf(key: Buffer): StampText {
    return this.view.find(key).changed
  }

  /** See `KeyService.versionOf` and `FoundValue.stamp`. */
  versionOf(key: Buffer): string {
    return versionIn(this.view.find(key))
  }

  /** Compares with an earlier `versionOf`, without waiting for an uncommitted change's stamp. */
  hasVersion(key: Buffer, version: string): boolean {
    return !this.view.isChanged(key) && this.versionOf(key) === version
  }

  publish(channel: Buffer, message: Buffer): void {
    this.messagesBytes += channel.length + message.length + MESSAGE_BYTES
    if (this.messagesBytes > MESSAGES_BYTES_MAX) {
      const text = `a transaction can publish ${MESSAGES_BYTES_MAX} bytes`
      throw new CassioError('CASSIO_VALUE_TOO_LARGE', text)
    }
    this.messages.push([channel, message])
  }

  attempt<Result>(run: () => Result): Result {
    const published = this.messages.length
    try {
      return this.view.attempt(run)
    } catch (error) {
      this.messages.length = published
      throw error
    }
  }

  update<Result>(key: Buffer, operation: KeyOperation<Result>): Result {
    checkSizes(key)
    const name = nameOf(key)
    const elements = this.view.elements!
    const found = foundWith(elements, key, this.view.find(key, name))
    const { next, reply, ignoresQuota, startsTimer } = operation(found)
    if (next !== undefined) {
      this.change(key, next && this.values.toStored(key, next, found, elements, ignoresQuota), name)
      const expiryMs = next?.expiryMs ?? 0
      if (startsTimer) this.view.noteTimer(0)
      if (expiryMs > 0 && expiryMs !== found?.expiryMs) {
        this.view.noteTimer(expiryMs - this.view.wallMs)
      }
    }
    return reply
  }

  move(from: Buffer, to: Buffer, value: StoredValue): void {
    checkSizes(to)
    // A script may catch an error and go on, so either all keys change or none.
    this.attempt(() => {
      if (value.kind === HEADER_KIND) {
        invariant(keyspaceIdOfKey(from) === keyspaceIdOfKey(to), 'a header stays in its keyspace')
        const header = headerOf(value, from)
        this.change(to, this.values.toMoved(from, to, value, this.view.find(to).value))
        this.setOwner(header.fields.generation, to)
      } else this.update(to, () => ({ next: value, reply: undefined, ignoresQuota: true }))
      this.change(from, null)
    })
  }

  create(key: Buffer, type: number): FoundCollection {
    return this.view.elements!.create(key, type)
  }

  /**
   * Records `key` as the owner in the first cell of a *generation*, the cells of a large
   * collection. A generation that this transaction has created is skipped, because it gets its
   * first cell later, with its final owner. Also, its id differs in each run of the transaction, so
   * each run would have to read another first cell.
   */
  private setOwner(generation: Generation, key: Buffer): void {
    if (this.view.elements!.hasCreated(generation)) return
    this.change(generation.firstCellKey, firstCellValue(key))
  }

  private change(key: Buffer, next: StoredValue | null, name: string = nameOf(key)): void {
    const isNew = this.view.change(key, next, name)
    // Colocated keys are internal. No client can name one, so no client waits for its change.
    if (isColocatedKey(key)) return
    if (isNew && !this.changed.has(name)) this.newKeys.push(key)
    this.changed.set(name, key)
  }
}
