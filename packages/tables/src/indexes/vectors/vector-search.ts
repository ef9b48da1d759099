import {
  BYTES_FROM,
  type NearestAnswer,
  type NearestRequest,
  readPostedPoint,
  squaredDistanceOf,
  type VectorIndex,
} from '@cassiopeia/cql'
import { messageOf, Sleeper, tuningOf } from '@cassiopeia/env'
import { vectorBytesOf } from '@cassiopeia/kv'
import type { IndexParts } from '../index-parts'
import type { LookUp } from '../look-up'
import type { StoredIndex } from '../stored-index'
import { rowEndOf, termOfPosting, walk } from '../walk'
import { CodeMemory } from './code-memory'
import { centreOf } from './coders'
import { LoadedCodes } from './loaded-codes'
import { NearestLookUp } from './nearest-look-up'
import { HASHES, keyOfHash } from './posting-keys'
import { RowFilter, SET_ROWS_MAX, type SetBudget } from './row-filter'

/** This many postings give the centre. A smaller index is walked, and takes no memory. */
const SAMPLE_POSTINGS = 128
/** The sample skips at most this many copies of vectors, since they would decide the centre. */
const COPIES_MAX = 4_096
/** Only giving up all codes shrinks the memory. So the budget may be exceeded by a page's keys. */
const EXCESS_BYTES = 8 * 2 ** 20
/** Codes are loaded again if a new centre lowers the squared distances to this share. */
const BETTER_CENTRE = 0.75
/** An index without a query for this long gives its memory to one that is queried. */
const IDLE_MS = 60_000
/** How long a call waits for a load, if another replica may answer it, and if none can. */
const SHORT_WAIT_MS = 50
const LONG_WAIT_MS = 250

interface Resident {
  codes: LoadedCodes | undefined
  /** The index is reviewed when its `changes` have reached this number. */
  dueChanges: number
  review: Promise<void> | undefined
  /** When a query last looked for more memory. */
  crowdedMs: number
  queriedMs: number
}

/**
 * Answers a coordinator's request for the nearest vectors, and decides which indexes have codes in
 * memory. A node without a vector index never loads this folder.
 *
 * - `NearestLookUp` answers one request, with a `RowFilter` for its predicates.
 * - `LoadedCodes` follows the postings of an index, and keeps their codes in a `CodeTable`.
 * - `coders.ts` makes the codes, and `CodeMemory` runs `kernel.wat` on them.
 */
export class VectorSearch {
  private readonly residents = new Map<StoredIndex, Resident>()
  private readonly memory: CodeMemory
  private readonly sets: SetBudget
  private readonly bytesMax: number
  private readonly samplePostings: number

  constructor(private readonly parts: IndexParts) {
    const tuning = tuningOf(parts.ports)
    this.bytesMax = tuning.threshold('vectors.bytes', vectorBytesOf(parts.node.settings.memory), 1)
    this.samplePostings = tuning.threshold('vectors.sample', SAMPLE_POSTINGS, 1)
    this.sets = { rowsLeft: tuning.threshold('vectors.set-rows', 2 * SET_ROWS_MAX, 1) }
    this.memory = new CodeMemory(this.bytesMax)
  }

  /** @returns null if the coordinator should ask another replica, or else read the rows. */
  async find(lookUp: LookUp, request: NearestRequest): Promise<NearestAnswer | null> {
    const index = lookUp.index(request.index)
    if (index === undefined) return null
    const resident = this.residentOf(index)
    resident.queriedMs = this.parts.node.nowMs()
    if (resident.codes && resident.codes.covered < HASHES) this.findMemory(resident)
    this.reviewIfDue(index, resident)
    const isLoading = () => resident.review !== undefined && (resident.codes?.isLoading ?? true)
    if (isLoading()) {
      const sleeper = new Sleeper(this.parts.ports.timers)
      void resident.review!.then(() => sleeper.wake())
      await sleeper.sleep(request.waits ? LONG_WAIT_MS : SHORT_WAIT_MS)
      if (isLoading()) return request.waits ? 'loading' : null
    }
    const filter = new RowFilter(lookUp, request, this.sets)
    try {
      return await new NearestLookUp(lookUp, index, request, filter, resident.codes).run()
    } finally {
      filter.close()
    }
  }

  /** Loads indexes before their first query, one at a time. */
  tick(): void {
    const { memory, residents } = this
    const { catalogue, node } = this.parts
    memory.bytesMax = Math.max(0, this.bytesMax - node.budgets.meters.usedBy('sqlTables'))
    const isOver = memory.heldBytes > memory.bytesMax + EXCESS_BYTES
    for (const [index, { codes }] of residents) {
      if (index.isBuilt && !isOver) continue
      codes?.close()
      residents.delete(index)
    }
    if ([...residents.values()].some(({ codes }) => codes?.isLoading)) return
    for (const index of catalogue.indexes.values()) {
      if (!index.isBuilt || index.definition.kind !== 'vector') continue
      if (this.reviewIfDue(index, this.residentOf(index))) return
    }
  }

  async close(): Promise<void> {
    const residents = [...this.residents.values()]
    this.residents.clear()
    for (const { codes } of residents) codes?.close()
    await Promise.all(residents.map(({ review }) => review))
  }

  private residentOf(index: StoredIndex): Resident {
    if (!this.residents.has(index)) {
      const times = { crowdedMs: -Infinity, queriedMs: -Infinity }
      this.residents.set(index, { codes: undefined, dueChanges: 0, review: undefined, ...times })
    }
    return this.residents.get(index)!
  }

  /** Makes an index that lacks codes load again, if idle indexes can leave it enough memory. */
  private findMemory(resident: Resident): void {
    const { memory } = this
    const { node } = this.parts
    const idleMs = node.nowMs() - IDLE_MS
    if (resident.review !== undefined || resident.crowdedMs > idleMs) return
    resident.crowdedMs = node.nowMs()
    for (const { codes, queriedMs } of this.residents.values())
      if (queriedMs < idleMs) codes?.close()
    if (memory.spareBytes > resident.codes!.spareBytes + memory.bytesMax / 16) this.unload(resident)
    else {
      const advice = 'raise totalMemoryBytes or sqlBytesMax, or add nodes'
      node.transport.repeatedLines.warn('vector search is slow for lack of memory', { advice })
    }
  }

  private unload(resident: Resident): void {
    resident.codes?.close()
    resident.codes = undefined
    resident.dueChanges = 0
  }

  /** @returns whether a review has begun. */
  private reviewIfDue(index: StoredIndex, resident: Resident): boolean {
    if (resident.review !== undefined) return false
    const table = resident.codes?.table
    if (table && 4 * table.size < (table.pages - 1) * table.coder.slots) this.unload(resident)
    if (index.changes < resident.dueChanges) return false
    resident.review = this.review(index, resident)
      .catch((error) => {
        this.unload(resident)
        const reason = messageOf(error)
        this.parts.node.transport.repeatedLines.warn('cannot load a vector index now', { reason })
      })
      .finally(() => {
        resident.review = undefined
      })
    return true
  }

  /** Loads the codes if the index has become large enough, or its vectors have left their centre. */
  private async review(index: StoredIndex, resident: Resident): Promise<void> {
    const { changes } = index
    const sample = await this.sampleOf(index)
    if (this.residents.get(index) !== resident) return
    const centre = sample.length === this.samplePostings ? centreOf(sample) : undefined
    if (centre === undefined) this.unload(resident)
    else if (resident.codes === undefined || isBetter(centre, resident.codes.centre, sample)) {
      this.unload(resident)
      resident.codes = new LoadedCodes(this.parts, index, this.memory, centre)
      await resident.codes.load()
    }
    // The replicas of a partition should not all load at the same time.
    const gap = (resident.codes?.table.size ?? 0) * (0.5 + this.parts.ports.random.unit())
    resident.dueChanges = changes + Math.max(this.samplePostings, gap)
  }

  /** Postings are in the order of their hashes, so the first ones are a random sample. */
  private async sampleOf(index: StoredIndex): Promise<Float64Array[]> {
    const { store } = this.parts
    const sample: Float64Array[] = []
    let last = ''
    let copies = 0
    await store.settled()
    await walk(store, { partition: index.partition, lower: keyOfHash(index, 0) }, (cells, at) => {
      const term = termOfPosting(cells, at)
      if (term === last && ++copies <= COPIES_MAX) return true
      last = term
      const point = new Float64Array((index.definition as VectorIndex).dimensions)
      readPostedPoint(cells, rowEndOf(cells, at) + 1, point)
      return sample.push(point) < this.samplePostings
    })
    return sample
  }
}

function isBetter(centre: Float64Array, former: Float64Array, sample: Float64Array[]): boolean {
  const isNearer = (point: Float64Array) =>
    squaredDistanceOf(point, centre) < BETTER_CENTRE * squaredDistanceOf(point, former)
  return centre.length >= BYTES_FROM && 2 * sample.filter(isNearer).length > sample.length
}
