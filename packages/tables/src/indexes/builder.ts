import { type DefinedIndex, keptIndexes, type Schema, tablePrefix } from '@cassiopeia/cql'
import { messageOf, tuningOf } from '@cassiopeia/env'
import {
  afterPrefix,
  cellKey,
  cellSize,
  copyOf,
  FIRST_LOCAL_PARTITION,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { fillingsOf } from '../restore/fillings'
import { Pacer } from '../sweep/pacer'
import type { IndexParts } from './index-parts'
import type { StoredIndex } from './stored-index'

/** A step of a build reads this many bytes of cells, which takes a few milliseconds. */
const STEP_BYTES = 128 * 1024
/** Queries scan until a build has ended, so it takes more of the time than other background work. */
const BUILD_SHARE = 1 / 2
const RETRY_MS = 2_000

interface Build {
  /** The partitions that are left. The scan continues in the first one, after `afterKey`. */
  partitions: readonly number[]
  afterKey: Buffer | undefined
}

/**
 * Makes the catalogue match the schema, and replaces damaged indexes. To build an index:
 *
 * 1. Add it to the catalogue. Later writes then bring their own postings.
 * 2. Wait until all earlier writes are visible.
 * 3. Scan the table, and write the postings of its cells. Several builds take turns.
 * 4. Mark the index as built. After a crash before that, the scan begins again.
 */
export class Builder {
  /** The failure of the last step, by the index's id. */
  readonly failures = new Map<string, { readonly reason: string; readonly retryMs: number }>()
  private readonly builds = new WeakMap<StoredIndex, Build>()
  /** A drop that has begun is finished, even if the schema has the index again. */
  private readonly dropping = new WeakSet<StoredIndex>()
  private readonly pacer: Pacer
  private schema: Schema | undefined
  private wanted = new Map<string, DefinedIndex>()
  private running: Promise<void> | undefined

  constructor(private readonly parts: IndexParts) {
    this.pacer = new Pacer(parts.ports.timers, () => parts.time.refresh())
  }

  /** Returns the share of the table that has its postings. */
  progressOf(index: StoredIndex): number {
    const { partitionCount } = this.parts.node.view.table
    const left = this.builds.get(index)?.partitions.length ?? partitionCount
    return index.isBuilt ? 1 : 1 - left / partitionCount
  }

  /** Call it with each new view, and about once a second. */
  wake(): void {
    const schema = this.parts.schema()
    if (schema !== this.schema) {
      const indexes = [...schema.tables, ...fillingsOf(schema)].flatMap((table) =>
        keptIndexes(table, schema),
      )
      this.wanted = new Map(indexes.map((index) => [index.id, index]))
      this.schema = schema
      this.failures.clear()
    }
    this.running ??= this.run()
  }

  async close(): Promise<void> {
    this.pacer.close()
    await this.running
  }

  private async run(): Promise<void> {
    for (let isBusy = true; isBusy && !this.pacer.isClosed; ) {
      const { schema } = this
      isBusy = (await this.pass()) || schema !== this.schema
    }
    this.running = undefined
  }

  /** Takes one step for each index that needs it. @returns whether any step has succeeded. */
  private async pass(): Promise<boolean> {
    const { catalogue } = this.parts
    await this.attempt('', () => this.findDamage())
    if (catalogue.isLost) return false
    let isBusy = false
    for (const id of new Set([...catalogue.indexes.keys(), ...this.wanted.keys()])) {
      const step = this.stepOf(id)
      if (step !== undefined && (await this.attempt(id, step))) isBusy = true
    }
    return isBusy
  }

  private stepOf(id: string): (() => Promise<void>) | undefined {
    const { catalogue } = this.parts
    const index = catalogue.indexes.get(id)
    const definition = this.wanted.get(id)?.definition
    if (index === undefined) return definition && (() => catalogue.add(definition))
    if (definition === undefined && !this.standsIn(index)) this.dropping.add(index)
    if (this.dropping.has(index)) return () => catalogue.drop(index)
    return index.isBuilt ? undefined : () => this.build(index)
  }

  /** 0.6.0 kept all rows of a selective view. Such an index answers until its successor is built. */
  private standsIn({ id, isBuilt }: StoredIndex): boolean {
    const { indexes } = this.parts.catalogue
    const needsIt = (each: DefinedIndex) => each.wholeId === id && !indexes.get(each.id)?.isBuilt
    return isBuilt && [...this.wanted.values()].some(needsIt)
  }

  private async attempt(id: string, step: () => Promise<void>): Promise<boolean> {
    const { node } = this.parts
    const failure = this.failures.get(id)
    if (this.pacer.isClosed || (failure && node.nowMs() < failure.retryMs)) return false
    try {
      await step()
      this.failures.delete(id)
      return true
    } catch (error) {
      const reason = messageOf(error)
      this.failures.set(id, { reason, retryMs: node.nowMs() + RETRY_MS })
      node.transport.repeatedLines.warn('cannot build or drop an index now', { reason })
      return false
    }
  }

  private async findDamage(): Promise<void> {
    const { catalogue, store } = this.parts
    const damaged = new Set(await store.damagedLocalPartitions())
    if (catalogue.isLost || damaged.has(FIRST_LOCAL_PARTITION)) return catalogue.clear()
    for (const index of catalogue.indexes.values()) {
      if (damaged.delete(index.partition)) this.dropping.add(index)
    }
    if (damaged.size > 0) await store.drop([...damaged])
  }

  private async build(index: StoredIndex): Promise<void> {
    const { catalogue, store, ports } = this.parts
    const build = this.builds.get(index) ?? (await this.begin(index))
    const lower = tablePrefix(index.definition.table)
    const cells: Buffer[] = []
    let bytesLeft = tuningOf(ports).threshold('indexes.build-bytes', STEP_BYTES, 256)
    let reached = 0
    this.pacer.begin()
    const range = { ...this.trustedPartOf(build), lower, upper: afterPrefix(lower) }
    await store.scanRange(range, (cell, at, partition) => {
      cells.push(copyOf(cell, at, at + cellSize(cell, at)))
      bytesLeft -= cellSize(cell, at)
      reached = partition
      return bytesLeft > 0 ? Visit.next : Visit.stop
    })
    await this.pacer.idle(catalogue.writer.writeFor(cells, index))
    if (bytesLeft > 0) return catalogue.markBuilt(index)
    build.partitions = build.partitions.slice(reached - build.partitions[0]!)
    build.afterKey = cellKey(cells.at(-1)!, 0)
    await this.pacer.rest(BUILD_SHARE)
  }

  /**
   * Leaves out the replicas that `SelfRepair` distrusts. They answer no look-up until they were
   * emptied, and their new cells bring postings. `accept-damage` keeps them, but drops all indexes.
   */
  private trustedPartOf(build: Build): Build {
    const { distrusted } = this.parts.local
    const partitions = build.partitions.filter((each) => !distrusted.has(each))
    const afterKey = partitions[0] === build.partitions[0] ? build.afterKey : undefined
    return { partitions, afterKey }
  }

  private async begin(index: StoredIndex): Promise<Build> {
    await this.parts.store.settled()
    const length = this.parts.node.view.table.partitionCount
    const first = keyspaceNumber(index.definition.table.keyspaceId) * length
    const build = { partitions: Array.from({ length }, (_, i) => first + i), afterKey: undefined }
    this.builds.set(index, build)
    return build
  }
}
