import {
  ChangeList,
  type Collection,
  type CollectionForms,
  formOf,
  Generation,
  Header,
  headerOf,
  SortedNames,
} from '@cassiopeia/collections'
import { ConcurrencyLimit } from '@cassiopeia/env'
import {
  cellKey,
  HEADER_KIND,
  isTombstone,
  NO_STAMP,
  type StoredValue,
  VALUE_BYTES_DEFAULT,
} from '@cassiopeia/protocol'
import { KeyspaceRules } from '../../../src/replication/coordinator/keyspace-rules'
import type { SessionHost } from '../../../src/replication/large-collections/element-session'
import { ElementSession } from '../../../src/replication/large-collections/element-session'
import {
  LONG_SCANS_MAX,
  SHORT_SCAN_ELEMENTS,
} from '../../../src/replication/large-collections/long-scans'
import { LISTED_BYTES_MAX } from '../../../src/replication/large-collections/open-collection'
import type { OwnCells } from '../../../src/replication/large-collections/own-cells'
import type { SliceRange } from '../../../src/replication/replica/slice'
import { TransactionView } from '../../../src/replication/transactions/transaction-view'
import type { KeyOperation } from '../../../src/services/keys/key-operation'
import { NextValues } from '../../../src/services/keys/next-values'
import { TransactionKeys } from '../../../src/services/keys/transaction-keys'

export interface MemoryCollectionsOptions {
  /**
   * The node's own replica. 'sole': it is the only one. 'wrong': it misses half of the cells.
   * 'none': the node has no replica. Default 'sole'.
   */
  readonly guesses?: 'sole' | 'right' | 'wrong' | 'none'
  /** Default 0, which forces the large form. Infinity keeps the small one. */
  readonly smallCollectionBytesMax?: number
  /** A header's changes are written once it lists more bytes. Default 0. */
  readonly listedBytesMax?: number
  readonly shortScanElements?: number
  /** Default: the registered ones. */
  readonly forms?: CollectionForms
}

/** Cells by their keys, with tombstones. */
class Cells {
  readonly cells = new Map<string, Buffer>()
  private readonly names = new SortedNames()

  put(cell: Buffer) {
    const name = cellKey(cell, 0).toString('latin1')
    this.cells.set(name, cell)
    this.names.add(name)
  }

  get(key: Buffer) {
    return this.cells.get(key.toString('latin1'))
  }

  page({ lower, upper, isReverse, cellsMax }: SliceRange, withTombstones: boolean) {
    const range = { lower: lower.toString('latin1'), upper: upper.toString('latin1'), isReverse }
    const cells: Buffer[] = []
    let passed = 0
    for (const name of this.names.within(range)) {
      const cell = this.cells.get(name)!
      passed += 1
      if (withTombstones || !isTombstone(cell, 0)) cells.push(cell)
      if (cells.length === cellsMax) return { cells, isComplete: false, passed }
    }
    return { cells, isComplete: true, passed }
  }
}

/** Runs operations on real headers, whose cells are in memory. */
export class MemoryCollections {
  /** Reset it as you like. `cellsRead` includes tombstones that were passed, and missing keys. */
  counts = { cellsRead: 0, ranges: 0, cellsWritten: 0, slices: 0, runs: 0 }
  readonly values = new Map<string, StoredValue>()
  private readonly quorum = new Cells()
  private readonly own = new Cells()
  private readonly host: SessionHost
  private readonly next: NextValues
  private serial = 0

  constructor(private readonly options: MemoryCollectionsOptions = {}) {
    const { guesses = 'sole', smallCollectionBytesMax = 0, forms = formOf } = options
    const get = (cells: Cells, key: Buffer) => {
      this.counts.cellsRead += 1
      return cells.get(key)
    }
    const page = (cells: Cells, range: SliceRange, withTombstones: boolean) => {
      const found = cells.page(range, withTombstones)
      this.counts.ranges += 1
      this.counts.cellsRead += found.passed
      return found
    }
    const replica = guesses === 'wrong' ? this.own : this.quorum
    const own = {
      get: (_: number, key: Buffer) => get(replica, key) ?? null,
      page: (_: number, range: SliceRange, all: boolean) => page(replica, range, all),
    } as unknown as OwnCells
    this.host = {
      timers: { soon: (run: () => void) => queueMicrotask(run) } as SessionHost['timers'],
      time: { refresh: () => 0 },
      scanLimit: new ConcurrencyLimit(LONG_SCANS_MAX),
      listedBytesMax: LISTED_BYTES_MAX,
      shortScanElements: options.shortScanElements ?? SHORT_SCAN_ELEMENTS,
      isProven: async () => false,
      stampTimeMs: () => 1_000,
      newGeneration: () => new Generation(0, String(this.serial++).padStart(16, '0')),
      remembered: (_, { fields }) => ({
        written: fields.written,
        known: undefined,
        mustRenew: false,
      }),
      sourceOf: (generation, level) => ({
        generation,
        level,
        partition: 0,
        own: options.guesses === 'none' ? undefined : own,
        isOwnEnough: () => guesses === 'sole',
        partitions: {
          mutate: () => Promise.reject(new Error('sessions do not write')),
          slice: async ({ keys, ranges }) => {
            this.counts.slices += 1
            return {
              cells: keys.map((key) => get(this.quorum, key)),
              pages: ranges.map((range) => page(this.quorum, range, true)),
            }
          },
        },
      }),
    }
    const valueBytesMax = VALUE_BYTES_DEFAULT
    this.next = new NextValues({
      valueBytesMax,
      smallCollectionBytesMax,
      forms,
      isFollowed: () => false,
      keyspaces: new KeyspaceRules(() => 0),
    })
  }

  /** Like `KeyService.update`. */
  update<Reply>(key: Buffer | string, operation: KeyOperation<Reply>): Promise<Reply> {
    return this.transact((keys) => keys.update(Buffer.from(key), operation))
  }

  /** Reads a large collection. */
  read<Result>(key: Buffer | string, use: (collection: Collection) => Result): Promise<Result> {
    return this.transact((keys) => use(keys.find(Buffer.from(key))!.open!()))
  }

  /** Like `KeyService.transact`. */
  async transact<Reply>(operation: (keys: TransactionKeys) => Reply): Promise<Reply> {
    const elements = new ElementSession(this.host, 'change')
    const find = (_: Buffer, name: string) => ({ value: this.values.get(name), changed: NO_STAMP })
    for (;;) {
      this.counts.runs += 1
      const view = new TransactionView(0, find, elements)
      let outcome: () => Reply
      try {
        const reply = view.attempt(() => operation(new TransactionKeys(view, this.next)))
        outcome = () => reply
      } catch (error) {
        outcome = () => {
          throw error
        }
      }
      if (!elements.isConfirmed && !(await elements.confirm(1))) continue
      for (const { key, next } of view.written) this.store(key.toString('latin1'), next!)
      return outcome()
    }
  }

  /** The number of cells of a key's generation that are no tombstones. Listed changes count too. */
  liveElements(key: Buffer | string): number {
    const header = headerOf(this.values.get(Buffer.from(key).toString('latin1'))!)
    const { generation } = header.fields
    const range = { lower: generation.keyOf(''), upper: generation.keyOf('\xff'), isReverse: false }
    const { cells } = this.quorum.page({ ...range, cellsMax: -1 }, false)
    const names = new Set(cells.map((cell) => cellKey(cell, 0).toString('latin1')))
    for (const { name, value } of header.changes.all()) {
      names[value === undefined ? 'delete' : 'add'](generation.keyOf(name).toString('latin1'))
    }
    return names.size
  }

  private store(name: string, next: StoredValue | null): void {
    if (next === null) {
      this.values.delete(name)
      return
    }
    let { bytes } = next
    const header = next.kind === HEADER_KIND ? Header.decode(bytes) : undefined
    if (header !== undefined && header.listedBytes > (this.options.listedBytesMax ?? 0)) {
      const { fields } = header
      for (const change of header.changes.all()) {
        const cell = fields.generation.cellOf(change)
        this.counts.cellsWritten += 1
        this.quorum.put(cell)
        if (this.serial++ % 2 === 0) this.own.put(cell)
      }
      bytes = Header.of({ ...fields, written: fields.latest }, new ChangeList()).encoded
    }
    this.values.set(name, { kind: next.kind, bytes, expiryMs: next.expiryMs })
  }
}
