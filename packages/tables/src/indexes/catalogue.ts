import { type IndexDefinition, POSTING_LIMITS, type PostingLimits, WILDCARD } from '@cassiopeia/cql'
import { type Ports, tuningOf } from '@cassiopeia/env'
import {
  afterPrefix,
  CassioError,
  cellKey,
  cellValue,
  FIRST_LOCAL_PARTITION,
  LOCAL_PREFIX_BYTES,
  LOCAL_SLOTS,
  localKeyPrefix,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { PostingWriter } from './posting-writer'
import { StoredIndex } from './stored-index'
import { walk } from './walk'

/** The last byte of a key in the catalogue. The index's slot comes before it, as u16. */
const RECORD = 0
const BUILT = 1
const SLOTS = Array.from({ length: LOCAL_SLOTS }, (_, slot) => slot)

/**
 * The durable list of the indexes that this node keeps, in slot 0. The write path follows this
 * list and not the schema, which a starting node may not know yet. An index passes these states:
 *
 *     record -> postings are written -> mark "built" -> no mark -> no postings -> no record
 *
 * Each step is stored before the next begins, so a mark never outlives a missing posting. The
 * removals are tombstones, which a full disk still takes. One change runs at a time, and one that
 * has failed may be repeated.
 */
export class Catalogue {
  /** By `StoredIndex.id`. */
  readonly indexes = new Map<string, StoredIndex>()
  readonly writer: PostingWriter
  /** Set while the catalogue is damaged. Then only `clear` may change it. */
  isLost = false

  constructor(
    private readonly store: CellStore,
    private readonly ports: Pick<Ports, 'timers' | 'tuning'>,
  ) {
    this.writer = new PostingWriter(store, ports.timers)
  }

  /** Reads the stored list. The node must accept no cell before. */
  async read(): Promise<void> {
    const found: StoredIndex[] = []
    try {
      await walk(this.store, { partition: FIRST_LOCAL_PARTITION }, (cells, at) => {
        const key = cellKey(cells, at)
        const slot = key.readUInt16BE(LOCAL_PREFIX_BYTES)
        if (key.at(-1) === RECORD) {
          const { definition, limits } = JSON.parse(cellValue(cells, at).toString())
          found.push(new StoredIndex(slot, definition, limits))
        } else if (found.at(-1)?.slot === slot) found.at(-1)!.isBuilt = true
        return true
      })
    } catch (error) {
      if ((error as CassioError).code !== 'CASSIO_CORRUPT') throw error
      return this.clear()
    }
    for (const index of found) {
      this.begin(index)
      const note = () => {
        index.hasWildcards = true
        return false
      }
      const span = { partition: index.partition, upper: afterPrefix(index.keyOf(WILDCARD)) }
      await walk(this.store, span, note).catch(note)
    }
  }

  async add(definition: IndexDefinition): Promise<void> {
    const used = new Set(Array.from(this.indexes.values(), ({ slot }) => slot))
    const slot = SLOTS.find((each) => each > 0 && !used.has(each))
    if (slot === undefined) {
      throw new CassioError('CASSIO_INVALID', `a node keeps at most ${used.size} indexes`)
    }
    const limits = this.newLimits()
    const index = new StoredIndex(slot, definition, limits)
    // A crash during `clear` may have left postings.
    await this.store.drop([index.partition])
    await this.put(index, RECORD, Buffer.from(JSON.stringify({ definition, limits })))
    this.begin(index)
  }

  async markBuilt(index: StoredIndex): Promise<void> {
    await this.put(index, BUILT, Buffer.alloc(0))
    index.isBuilt = true
  }

  async drop(index: StoredIndex): Promise<void> {
    index.isBuilt = false
    await this.put(index, BUILT, undefined)
    await this.store.sync()
    this.writer.remove(index)
    await this.store.drop([index.partition])
    await this.put(index, RECORD, undefined)
    this.indexes.delete(index.id)
  }

  /** Drops the catalogue itself, and all indexes. */
  async clear(): Promise<void> {
    const partitions = SLOTS.map((slot) => FIRST_LOCAL_PARTITION + slot)
    this.isLost = true
    for (const index of this.indexes.values()) index.isBuilt = false
    await this.store.drop(partitions)
    // Postings had to be written until the marks were gone.
    for (const index of this.indexes.values()) this.writer.remove(index)
    this.indexes.clear()
    await this.store.drop(partitions)
    this.isLost = false
  }

  private begin(index: StoredIndex): void {
    this.indexes.set(index.id, index)
    this.writer.add(index)
  }

  private put({ slot }: StoredIndex, kind: number, value: Buffer | undefined): Promise<void> {
    const key = Buffer.concat([localKeyPrefix(0), Buffer.of(slot >> 8, slot & 0xff, kind)])
    return this.writer.put(FIRST_LOCAL_PARTITION, [key], value)
  }

  private newLimits(): PostingLimits {
    const tuning = tuningOf(this.ports)
    return {
      termBytesMax: tuning.threshold('indexes.term-bytes', POSTING_LIMITS.termBytesMax, 1),
      termsMax: tuning.threshold('indexes.terms', POSTING_LIMITS.termsMax, 1),
      rowBytesMax: tuning.threshold('indexes.row-bytes', POSTING_LIMITS.rowBytesMax, 1),
    }
  }
}
