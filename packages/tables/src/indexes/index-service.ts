import { type IndexAccess, keptIndexes, type Table } from '@cassiopeia/cql'
import { tuningOf } from '@cassiopeia/env'
import { usesShortcut } from '@cassiopeia/kv'
import { Builder } from './builder'
import { Cleaner } from './cleaner'
import { INDEX_METHOD, type IndexCall, IndexCalls, type NearestFinder } from './index-calls'
import type { IndexParts } from './index-parts'
import { whenBuilt } from './view-postings'

/** Walking this many postings costs about as much as reading ten rows. */
const FIRST_BUDGET = 128

/** An index on this node. */
export interface IndexState {
  readonly table: Table
  readonly name: string
  /** A materialized view may have the name of an index. */
  readonly isView: boolean
  readonly isBuilt: boolean
  /** From 0 to 1. */
  readonly progress: number
  /** About the size of the postings before compression. After a start it takes a while to count. */
  readonly bytes: number
  /** Why the last step of the build has failed. */
  readonly problem: string | undefined
}

/**
 * Keeps this node's indexes, and lets queries ask those of all replicas.
 *
 * - `Catalogue` lists each `StoredIndex`, and `PostingWriter` adds postings to every write.
 * - `Builder` makes the catalogue match the schema.
 * - `Cleaner` removes stale postings.
 * - `IndexCalls` sends a query's requests to the replicas, which answer through a `LookUp`.
 * - `VectorSearch` answers the requests for nearest vectors.
 *
 * @see docs/internals/indexes.md
 */
export class IndexService implements IndexAccess {
  readonly firstBudget: number
  readonly servesFilters: boolean
  private readonly builder: Builder
  private readonly cleaner: Cleaner
  private readonly calls: IndexCalls
  private vectors: NearestFinder | undefined

  constructor(
    readonly parts: IndexParts,
    private readonly newVectors: (parts: IndexParts) => NearestFinder,
  ) {
    this.firstBudget = tuningOf(parts.ports).threshold('indexes.budget', FIRST_BUDGET, 1)
    this.servesFilters = usesShortcut(parts.ports, 'tables.indexes')
    this.builder = new Builder(parts)
    this.cleaner = new Cleaner(parts)
    this.calls = new IndexCalls(parts, this.cleaner, () => this.loadVectors())
  }

  ask<Answer>(...asked: Parameters<IndexAccess['ask']>): Promise<Answer[] | undefined> {
    const [table, , request, { deadlineMs }] = asked
    const ask = () => this.calls.ask(...asked) as Promise<Answer[] | undefined>
    if (request.kind !== 'view') return this.hasMap ? ask() : Promise.resolve(undefined)
    return whenBuilt(this.parts, { table, id: request.kept, deadlineMs }, ask)
  }

  states(): IndexState[] {
    const { builder, parts } = this
    return parts.schema().tables.flatMap((table) =>
      keptIndexes(table, parts.schema()).map(({ name, id, wholeId = id, definition }) => {
        const [own, whole] = [id, wholeId].map((each) => parts.catalogue.indexes.get(each))
        const index = !own?.isBuilt && whole?.isBuilt ? whole : own
        const { isBuilt = false, bytes = 0 } = index ?? {}
        const progress = index === undefined ? 0 : builder.progressOf(index)
        const problem = builder.failures.get(id)?.reason
        const isView = definition.kind === 'view'
        return { table, name, isView, isBuilt, progress, bytes, problem }
      }),
    )
  }

  setView(): void {
    if (this.hasMap) this.builder.wake()
  }

  tick(nowMs: number): void {
    if (!this.hasMap) return
    this.builder.wake()
    this.cleaner.tick(nowMs)
    for (const { definition } of this.parts.catalogue.indexes.values()) {
      if (definition.kind === 'vector') this.loadVectors()
    }
    this.vectors?.tick()
  }

  answerPeer(
    _from: string,
    method: string,
    params: unknown,
    deadlineMs: number,
  ): Promise<unknown> | undefined {
    return method === INDEX_METHOD ? this.calls.serve(params as IndexCall, deadlineMs) : undefined
  }

  async close(): Promise<void> {
    await Promise.all([this.builder.close(), this.cleaner.close(), this.vectors?.close()])
  }

  private loadVectors(): NearestFinder {
    this.vectors ??= this.newVectors(this.parts)
    return this.vectors
  }

  private get hasMap(): boolean {
    return this.parts.membership.view !== undefined
  }
}
