import { isUtf8 } from 'node:buffer'
import type { Disk } from '@cassiopeia/env'
import {
  Mirror as CellMirror,
  type ChangeReader,
  keyOfName,
  type MirrorChange,
  nameOfKey,
} from '@cassiopeia/mirror'
import { CassioError, hideFields, isOfKind, KeyMap, keyNotation } from '@cassiopeia/protocol'
import type { Caller } from '../dispatch/caller'
import { notify } from '../events'
import { abortedError } from '../failures'
import { encodeBound, type Key } from '../keys/keys'
import type { ScanCaller } from '../keys/scan'
import { readScanEntry, type ScanEntry } from '../keys/scan'
import { clusterSource } from './cluster-source'
import { type MirrorOptions, parseMirrorOptions } from './mirror-options'
import { relaySource } from './relay-source'

/** An event of `mirror.changes()`: a key was set or deleted, or the initial values are complete. */
export type MirrorEvent<T = unknown, K = string> =
  | ({
      /** A key has a new value. The other fields are those of a `ScanEntry`. */
      readonly type: 'set'
    } & ScanEntry<T, K>)
  | {
      /** A key no longer has a value. */
      readonly type: 'delete'
      /** The key that was deleted. */
      readonly key: K
      /** The stamp of the delete. Absent if the key has expired, or a scan has found it missing. */
      readonly stamp?: string
      /** Set if the key has expired. */
      readonly expired?: true
    }
  | {
      /** All keys that were present at the beginning have been returned. */
      readonly type: 'ready'
    }

const ASCII = /^[ -~]*$/

/**
 * A local copy of all keys with a prefix. The copy keeps itself current, and reads use only memory.
 *
 * Reads throw CASSIO_UNAVAILABLE until `isReady`, so that an incomplete copy is never taken for an
 * empty one. After the mirror has failed, they throw its `error`.
 */
export class Mirror<T = unknown, K = string> implements Iterable<[K, T]> {
  /**
   * Resolves when the mirror has all keys, from the cluster or from its file. While no node
   * answers, it stays pending.
   * @throws CassioError: see `error`.
   */
  readonly ready: Promise<void>
  private readonly cells: CellMirror
  private readonly hasTextKeys: boolean
  private readonly isStored: boolean
  /** Caches the entries that were read, so that each value is decoded once. */
  private readonly decoded = new KeyMap<ScanEntry<T, K>>()
  /** The key prefix that callers do not see. It is a `name`: a key's bytes as latin1 text. */
  private hidden = ''

  /**
   * @throws TypeError or RangeError for wrong options.
   * @internal
   */
  constructor(caller: Caller, scans: ScanCaller, prefix: Buffer, options: MirrorOptions) {
    hideFields(this)
    const settings = parseMirrorOptions(options)
    const { addresses, tls, token, bytesMax, rescanMs, hasTextKeys, signal } = settings
    const { session } = caller
    if (session.isClosed) session.dispatcher()
    const { keyspaceName } = caller
    if (keyspaceName !== undefined && addresses.length > 0) {
      throw new TypeError('relays serve only the default keyspace')
    }
    const { ports, aborts } = session
    this.hasTextKeys = hasTextKeys
    this.isStored = settings.isStored
    const staleMs = () => this.staleMs
    const source =
      addresses.length > 0
        ? relaySource(ports, { token, tls }, { addresses, prefix, staleMs })
        : clusterSource(caller, scans, prefix, settings.level)
    const where = keyspaceName === undefined ? '' : ` in the keyspace ${keyspaceName}`
    const which = hasTextKeys ? '' : ', any keys'
    const subject = `${JSON.stringify(keyNotation(prefix))}${where}${which}`
    const abort = () => void this.cells.close(abortedError('none', signal!))
    this.cells = new CellMirror(source, ports, {
      bytesMax,
      rescanMs,
      accepts: hasTextKeys ? isUtf8 : undefined,
      file:
        settings.file === undefined
          ? undefined
          : { disk: diskOf(ports), path: settings.file, subject },
      onChange: (name) => this.decoded.delete(name),
      onProblem: (error) => notify(settings.onProblem, error as CassioError),
      onEnd: () => {
        if (signal !== undefined) aborts.remove(signal, abort)
        void this.cells.close().then(() => session.mirrors.delete(this))
      },
    })
    this.ready = this.cells.ready
    session.mirrors.add(this)
    if (signal?.aborted) abort()
    else if (signal !== undefined) aborts.add(signal, abort)
  }

  /**
   * Hides the beginning of all keys, for `withPrefix`.
   * @internal
   */
  hiding(prefix: Buffer): this {
    this.hidden = nameOfKey(prefix)
    return this
  }

  /**
   * The mirror has every write that was acknowledged more than this many milliseconds ago. It is
   * Infinity until `isReady`, and grows while the mirror is cut off.
   */
  get staleMs(): number {
    return this.cells.staleMs
  }

  /** Whether the mirror can be read. With a `file`, that may be before `ready` resolves. */
  get isReady(): boolean {
    return this.cells.isComplete
  }

  /**
   * Why the mirror has ended: CASSIO_FORBIDDEN or CASSIO_UNAUTHORIZED if it may not read its keys,
   * CASSIO_NO_KEYSPACE, CASSIO_CONFIG if the client's datacenter is missing or unknown,
   * CASSIO_REFUSED beyond `bytesMax`, CASSIO_CLOSED or CASSIO_ABORTED if you have ended it.
   */
  get error(): CassioError | undefined {
    return this.cells.error as CassioError | undefined
  }

  /** How many keys it has. */
  get size(): number {
    return this.readable().size
  }

  /** Whether the key has a value. */
  has(key: Key): boolean {
    return this.readable().has(this.nameOf(key))
  }

  /**
   * Reads a key from memory.
   * @returns the value. Each call returns the same object until the key changes: do not modify it.
   * @throws CassioError CASSIO_CORRUPT if the value cannot be decoded; CASSIO_VALUE_TOO_LARGE for a
   *   collection above 4 MiB, of which a mirror has only the type and size.
   */
  get(key: Key): T | undefined {
    const entry = this.getEntry(key)
    if (entry?.error !== undefined) throw entry.error
    return entry?.value
  }

  /** Returns a key's value with its stamp and expiry, as a scan does. */
  getEntry(key: Key): ScanEntry<T, K> | undefined {
    const name = this.nameOf(key)
    const cells = this.readable()
    const known = this.decoded.get(name)
    if (known !== undefined) return known
    const cell = cells.cell(name)
    if (cell === undefined) return undefined
    const entry = this.entryOf(cell, name)
    this.decoded.set(name, entry)
    return entry
  }

  /** Iterates over the keys, in no particular order. */
  *keys(): Generator<K, void> {
    for (const name of this.readable().names()) yield this.keyOf(name)
  }

  /** Iterates over the keys with their values, stamps and expiries, as a scan does. */
  *scan(): Generator<ScanEntry<T, K>, void> {
    const cells = this.readable()
    for (const name of cells.names()) {
      yield this.decoded.get(name) ?? this.entryOf(cells.cell(name)!, name)
    }
  }

  /** Iterates over the values. One that cannot be decoded is undefined. */
  *values(): Generator<T, void> {
    for (const { value } of this.scan()) yield value
  }

  /** Iterates over pairs of key and value. */
  *entries(): Generator<[K, T], void> {
    for (const { key, value } of this.scan()) yield [key, value]
  }

  /** Iterates as `entries` does. */
  [Symbol.iterator](): Generator<[K, T], void> {
    return this.entries()
  }

  /**
   * Returns all present values, then 'ready', then each change. There are no gaps: a slow reader
   * gets the latest value of each key. Any number of readers may run; they end when the mirror is
   * closed. With a `file`, await `ready` first, or the present values may be the saved ones.
   * @throws the `error` of a mirror that has failed, or whose signal has fired.
   * @example
   * const prices = client.mirror<number>('price/')
   * for await (const event of prices.changes()) {
   *   if (event.type === 'ready') break
   *   console.log(event.type, event.key)
   * }
   * await prices.close()
   */
  changes(): AsyncIterableIterator<MirrorEvent<T, K>> {
    const reader = this.cells.read()
    let last: Promise<unknown> = Promise.resolve()
    return {
      next: () => {
        const next = last.then(() => this.nextOf(reader))
        last = next.catch(() => {})
        return next
      },
      // Unlike a generator's `return`, this ends a pending `next`.
      async return() {
        reader.close()
        return { done: true, value: undefined }
      },
      [Symbol.asyncIterator]() {
        return this
      },
    }
  }

  /**
   * Stops updating the mirror, and saves it to its `file` a last time. The last values stay
   * readable. It never fails, and may be called twice.
   */
  close(): Promise<void> {
    return this.cells.close()
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  private async nextOf(reader: ChangeReader): Promise<IteratorResult<MirrorEvent<T, K>>> {
    while (!reader.isClosed) {
      try {
        const change = reader.take()
        if (change !== undefined) return { done: false, value: this.eventOf(change) }
      } catch (error) {
        reader.close()
        if ((error as CassioError).code === 'CASSIO_CLOSED') break
        throw error
      }
      await reader.wait()
    }
    return { done: true, value: undefined }
  }

  private eventOf(change: MirrorChange): MirrorEvent<T, K> {
    if (change.type === 'ready') return change
    if (change.type === 'set') return { type: 'set', ...this.entryOf(change.cell, change.name) }
    const { name, stamp, isExpired } = change
    const key = this.keyOf(name)
    return { type: 'delete', key, ...(stamp && { stamp }), ...(isExpired && { expired: true }) }
  }

  private readable(): CellMirror {
    const { cells, error } = this
    // The values of a mirror that its owner has ended stay readable.
    const isEnded = error !== undefined && isOfKind(error.code, 'stopping', 'aborted')
    if (error !== undefined && !(isEnded && cells.isComplete)) throw error
    if (cells.isComplete) return cells
    const advice = 'Await mirror.ready first.'
    throw new CassioError('CASSIO_UNAVAILABLE', 'the mirror does not have all keys yet', { advice })
  }

  private entryOf(cell: Buffer, name: string): ScanEntry<T, K> {
    const entry = readScanEntry(cell, 0, 'buffer', this.isStored) as ScanEntry<T, Buffer>
    return { ...entry, key: this.keyOf(name) }
  }

  private nameOf(key: Key): string {
    const isName = typeof key === 'string' && ASCII.test(key)
    return this.hidden + (isName ? key : nameOfKey(encodeBound(key, 'key')))
  }

  private keyOf(name: string): K {
    const rest = name.slice(this.hidden.length)
    if (!this.hasTextKeys) return keyOfName(rest) as K
    return (ASCII.test(rest) ? rest : keyOfName(rest).toString()) as K
  }
}

function diskOf({ disk }: { readonly disk?: Disk }): Disk {
  if (disk === undefined) throw new TypeError("file: the client's option ports has no disk")
  return disk
}
