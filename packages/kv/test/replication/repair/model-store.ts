import type { Timers } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKey,
  cellKeyLength,
  cellSize,
  isTombstone,
  keyHash,
  reconcile,
  stampMs,
} from '@cassiopeia/protocol'
import { type CellStore, type DigestPage, type DigestPageRequest, Visit } from '@cassiopeia/storage'
import { PageBuilder } from '../../../../storage/src/digest/page-builder'

/** Of the partitions that its keys are in. */
export const MODEL_BITS = 10

type Write = Parameters<CellStore['write']>

/** What repair and transactions need of a store. */
type Modelled = Pick<
  CellStore,
  'write' | 'read' | 'scanRange' | 'sync' | 'isPending' | 'settled' | 'digestPage'
>

/** What a store promises, of one partition and as slow as may be. What is visible is durable. */
export class ModelStore implements Modelled {
  /** Writes that are on their way: visible one after the other, in the order of arrival. */
  private pending: Promise<void> = Promise.resolve()
  private closed = false

  constructor(
    readonly cells: Map<string, Buffer>,
    private readonly timers: Timers,
    private readonly delayMs: () => number,
  ) {}

  /** As when the process dies: what was not visible is gone. */
  close(): void {
    this.closed = true
  }

  write(...[cell, at, , , sink, token]: Write): void {
    const copy = Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
    this.pending = this.pending.then(async () => {
      await this.sleep(this.delayMs())
      if (this.closed) return
      const key = cellKey(copy, 0).toString()
      const known = this.cells.get(key)
      const isNewest = known === undefined || reconcile(copy, 0, known, 0) >= 0
      if (isNewest) this.cells.set(key, copy)
      sink.onWritten(token, isNewest ? undefined : known, 0)
    })
  }

  read(...[key, from, to, , , sink, token]: Parameters<CellStore['read']>): void {
    sink.onRead(token, this.cells.get(key.subarray(from, to).toString()), 0)
  }

  async scanRange(...[range, visit]: Parameters<CellStore['scanRange']>): Promise<void> {
    const { partitions, afterKey } = range
    await this.sleep(1)
    const keys = [...this.cells.keys()].map((key) => Buffer.from(key)).sort(Buffer.compare)
    for (const partition of partitions) {
      for (const key of keys) {
        if (partitionOf(keyHash(key, 0, key.length), MODEL_BITS) !== partition) continue
        const isBefore = partition === partitions[0] && afterKey !== undefined
        if (isBefore && Buffer.compare(key, afterKey) <= 0) continue
        if (visit(this.cells.get(key.toString())!, 0, partition) !== Visit.next) return
      }
    }
  }

  group(): never {
    throw new Error('the model has no CQL tables')
  }

  async sync(): Promise<void> {
    await this.pending
  }

  /** It may always be so. */
  isPending(): boolean {
    return true
  }

  settled(): Promise<void> {
    return this.sync()
  }

  async digestPage(request: DigestPageRequest): Promise<DigestPage> {
    await this.settled()
    await this.sleep(this.delayMs())
    const builder = new PageBuilder(request)
    const { partitions, afterKey = Buffer.alloc(0) } = request
    const keys = [...this.cells.keys()].map((key) => Buffer.from(key)).sort(Buffer.compare)
    for (const partition of partitions) {
      builder.begin()
      const until = keys.find((key) => {
        if (partitionOf(keyHash(key, 0, key.length), MODEL_BITS) !== partition) return false
        if (partition === partitions[0] && key.compare(afterKey) <= 0) return false
        builder.add(this.cells.get(key.toString())!, 0)
        return builder.isFull
      })
      builder.end(false)
      if (until !== undefined) return builder.take(until)
    }
    return builder.take(undefined)
  }

  /** Lets go of the tombstones that are proven. */
  forget(provenMs: number): void {
    for (const [key, cell] of this.cells) {
      if (isTombstone(cell, 0) && stampMs(cell, CELL_STAMP_AT) <= provenMs) this.cells.delete(key)
    }
  }

  private sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.timers.after(ms, resolve))
  }
}

export function hashOf(cell: Buffer): number {
  return keyHash(cell, CELL_HEADER_BYTES, CELL_HEADER_BYTES + cellKeyLength(cell, 0))
}
