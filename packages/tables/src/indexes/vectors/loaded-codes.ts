import { readPostedPoint, VECTOR_TERM_TAG, type VectorIndex } from '@cassiopeia/cql'
import { CELL_HEADER_BYTES, readUint32 } from '@cassiopeia/protocol'
import type { IndexParts } from '../index-parts'
import type { PostingObserver, StoredIndex } from '../stored-index'
import { rowEndOf, walk } from '../walk'
import type { CodeMemory } from './code-memory'
import { CodeTable } from './code-table'
import { coderFor } from './coders'
import { HASH_AT, HASHES, keyOfHash, readPostings } from './posting-keys'

/** If the memory is full, the codes cover only this share of their former hashes. */
const KEPT_SHARE = 15 / 16
/** Coding this many dimensions costs about as much as reading a cell. */
const CELL_DIMENSIONS = 24

/**
 * Keeps the codes of an index equal to its postings. After `load`, **each posting whose vector has
 * a hash below `covered` has a code**. Searches walk the other postings, so an index that slightly
 * exceeds the memory is only slightly slower.
 */
export class LoadedCodes implements PostingObserver {
  /** It never rises. */
  covered: number = HASHES
  isLoading = true
  /** The node's spare memory when `covered` last fell. It was too little, or of the wrong kind. */
  spareBytes = -Infinity
  readonly table: CodeTable
  private readonly point: Float64Array
  /** The keys that `onRemoved` is checking, as Latin-1, each with its latest call's argument. */
  private readonly doubted = new Map<string, unknown>()

  constructor(
    private readonly parts: IndexParts,
    private readonly index: StoredIndex,
    private readonly memory: CodeMemory,
    readonly centre: Float64Array,
  ) {
    const coder = coderFor(index.definition as VectorIndex, centre)
    this.table = new CodeTable(memory, coder, index.prefix)
    this.point = new Float64Array(centre.length)
  }

  /** Postings are observed first, so the walk need only see those that were written before. */
  async load(): Promise<void> {
    const { index } = this
    const { store, turns } = this.parts
    index.observer = this
    await store.settled()
    const span = { partition: index.partition, lower: keyOfHash(index, 0) }
    const visit = (cells: Buffer, at: number) => {
      const hash = readUint32(cells, at + CELL_HEADER_BYTES + HASH_AT)
      if (hash < this.covered && !this.add(cells, at)) this.cover(hash)
      return hash < this.covered
    }
    await walk(store, span, visit, (keys) => {
      turns.count(keys * Math.ceil(this.point.length / CELL_DIMENSIONS))
      return turns.pause
    })
    this.isLoading = false
  }

  onPosted(cells: Buffer, at: number): void {
    const keyAt = at + CELL_HEADER_BYTES
    if (cells[keyAt + HASH_AT - 1] !== VECTOR_TERM_TAG) return
    if (this.doubted.size > 0) {
      this.doubted.delete(cells.toString('latin1', keyAt, rowEndOf(cells, at) + 1))
    }
    const hash = readUint32(cells, keyAt + HASH_AT)
    while (hash < this.covered && !this.add(cells, at)) {
      this.cover(Math.floor(this.covered * KEPT_SHARE))
    }
  }

  /** Deletes a code only if its posting is absent, and none was written since this call. */
  async onRemoved(given: readonly Buffer[]): Promise<void> {
    const { store } = this.parts
    const keys = given.filter((key) => key[HASH_AT - 1] === VECTOR_TERM_TAG)
    const names = keys.map((key) => key.toString('latin1'))
    for (const name of names) this.doubted.set(name, given)
    const found = await store
      .settled()
      .then(() => readPostings(store, this.index, keys))
      .catch(() => undefined)
    for (const [at, name] of names.entries()) {
      if (this.doubted.get(name) !== given) continue
      this.doubted.delete(name)
      if (found?.[at] === false) this.table.delete(keys[at]!)
    }
  }

  /** Frees the memory. Searches that are under way then walk the postings. */
  close(): void {
    if (this.index.observer === this) this.index.observer = undefined
    this.covered = 0
    this.spareBytes = -Infinity
    this.table.clear()
  }

  private add(cells: Buffer, at: number): boolean {
    const keyEnd = rowEndOf(cells, at) + 1
    readPostedPoint(cells, keyEnd, this.point)
    return this.table.add(cells.subarray(at + CELL_HEADER_BYTES, keyEnd), this.point)
  }

  private cover(hashes: number): void {
    this.covered = hashes
    this.spareBytes = this.memory.spareBytes
    this.table.deleteFrom(hashes)
  }
}
