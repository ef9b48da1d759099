import { nextTurn, type Timer, type Timers, type WorkerHandle } from '@cassiopeia/env'
import { cellKey, stampMs } from '@cassiopeia/protocol'
import type { DigestRequest } from '../digest/digest'
import { type DigestPage, type DigestPageRequest, lowestFloorMsOf } from '../digest/digest-page'
import { PageBuilder } from '../digest/page-builder'
import type { DigestPageJob, DigestPageResult } from '../jobs/job'
import type { StoreSettings } from '../options'
import { type CellStore, Visit } from '../store'
import { gatherMemory, pageOfMemory, type ScanMemory } from './digest-memory'
import type { TableSet } from './versions/table-set'
import type { LiveTable } from './versions/version'

/** After this time without work, the digest thread is ended, which frees at least 10 MB. */
const IDLE_MS = 60_000

export interface DigesterParts {
  readonly settings: StoreSettings
  readonly directory: string
  readonly timers: Timers
  readonly tables: TableSet
  readonly startWorker: () => WorkerHandle
  /** Resolves when all earlier writes are visible or refused. */
  readonly settled: () => Promise<void>
  readonly scanMemory: ScanMemory
  readonly scanRange: CellStore['scanRange']
}

/** Computes digest pages, one call at a time. A separate thread reads the tables. */
export class Digester {
  private running: Promise<void> = Promise.resolve()
  /** Calls that are queued or running. */
  private calls = 0
  private worker: WorkerHandle | undefined
  private idle: Timer | undefined
  /** Resolves when all released threads have ended. */
  private ending: Promise<void> = Promise.resolve()
  private closed = false

  constructor(private readonly parts: DigesterParts) {}

  /**
   * The queue of calls has no bound here: the caller must limit it.
   * @throws the job's errors; RangeError; code 'ECANCELED' when closed.
   */
  page(request: DigestPageRequest): Promise<DigestPage> {
    const result = this.running.then(() => this.digestPage(request))
    this.calls += 1
    this.idle?.cancel()
    const done = () => {
      this.calls -= 1
      if (this.calls === 0) this.scheduleRelease()
    }
    this.running = result.then(done, done)
    return result
  }

  /** Starts no more jobs, and cancels the running one. */
  halt(): void {
    this.closed = true
    this.idle?.cancel()
    this.worker?.cancel()
  }

  async close(): Promise<void> {
    this.halt()
    await this.running
    this.releaseWorker()
    await this.ending
  }

  private async digestPage(asked: DigestPageRequest): Promise<DigestPage> {
    const { settings, tables, settled, scanMemory } = this.parts
    checkRequest(asked, settings.partitionsMax)
    if (asked.partitions.length === 0) throw new RangeError('a page needs a partition')
    await settled()
    // A page from memory waits for nothing else, so a series of pages would hold the event loop.
    await nextTurn(this.parts.timers)
    if (asked.skipsDamage === true) return salvagedPage(asked, this.parts.scanRange)
    // `pageOfMemory` retains the memtables in this same turn, so a flush hides nothing from it.
    const hasTables = this.tablesAbove(lowestFloorMsOf(asked)).length > 0
    const page = await (hasTables ? this.pageOnThread(asked) : pageOfMemory(asked, scanMemory))
    const damaged = new Set([...page.damaged, ...(await tables.damage.partitions())])
    const covered = asked.partitions.slice(0, page.parts.length)
    return { ...page, damaged: covered.filter((partition) => damaged.has(partition)) }
  }

  /**
   * Reads the memtables before it chooses the tables. Cells never move from tables to memory, so a
   * flush in between may show a cell twice, but cannot hide it.
   */
  private async pageOnThread(asked: DigestPageRequest): Promise<DigestPage> {
    const { settings, directory, tables, startWorker, scanMemory } = this.parts
    const { request, memory, lastKey } = await gatherMemory(asked, scanMemory)
    const floorMs = lowestFloorMsOf(request)
    if (this.closed) throw Object.assign(new Error('closed'), { code: 'ECANCELED' })
    const { version } = tables
    version.retain()
    try {
      const refs = this.tablesAbove(floorMs).map(({ entry: { info, after }, hidden }) => {
        return {
          info,
          after,
          hidden: hidden?.partitions,
          aboveMs: floorMs < 0 ? undefined : floorMs,
        }
      })
      const job: DigestPageJob = {
        type: 'digest-page',
        ...request,
        directory,
        tables: refs,
        bytesPerSecondMax: settings.compactionBytesPerSecondMax,
        memory,
        lastKey,
      }
      this.worker ??= startWorker()
      const { page, damages } = (await this.worker.run(job)) as DigestPageResult
      for (const damage of damages) tables.quarantine(damage)
      return page
    } finally {
      version.release()
    }
  }

  private tablesAbove(ms: number): LiveTable[] {
    const { tables } = this.parts.tables.version
    return tables.filter(({ entry }) => stampMs(entry.info.maxStamp, 0) > ms)
  }

  private scheduleRelease(): void {
    if (this.closed || this.worker === undefined) return
    this.idle = this.parts.timers.after(IDLE_MS, () => this.releaseWorker())
  }

  private releaseWorker(): void {
    const { worker, ending } = this
    this.worker = undefined
    if (worker !== undefined) this.ending = Promise.all([ending, worker.close()]).then(() => {})
  }
}

function checkRequest({ partitions, provenMs }: DigestRequest, count: number): void {
  const areRising = partitions.every((partition, i) => i === 0 || partition > partitions[i - 1]!)
  const [first = 0] = partitions
  if (!areRising || first < 0 || (partitions.at(-1) ?? 0) >= count) {
    throw new RangeError(`partitions must be in rising order, from 0 to below ${count}`)
  }
  if (provenMs.length !== partitions.length) {
    throw new RangeError(
      `provenMs has ${provenMs.length} entries for ${partitions.length} partitions`,
    )
  }
}

/**
 * Computes a digest page from the cells that are still readable despite damage. A job on a thread
 * would stop at the damage, so this runs on the event loop. It uses the same kind of scan that
 * later fetches these cells.
 */
async function salvagedPage(
  request: DigestPageRequest,
  scanRange: CellStore['scanRange'],
): Promise<DigestPage> {
  const builder = new PageBuilder(request)
  let until: Uint8Array | undefined
  for (const [i, partition] of request.partitions.entries()) {
    const afterKey = i === 0 ? request.afterKey && Buffer.from(request.afterKey) : undefined
    const range = { partitions: [partition], afterKey, withoutValues: true, skipsDamage: true }
    builder.begin()
    await scanRange(range, (cell, at) => {
      builder.add(cell, at)
      if (!builder.isFull) return Visit.next
      until = new Uint8Array(cellKey(cell, at))
      return Visit.stop
    })
    builder.end(false)
    if (builder.isFull) break
  }
  return builder.take(until)
}
