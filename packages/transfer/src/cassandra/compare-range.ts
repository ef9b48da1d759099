/**
 * Compares a range of tokens. Both sides return their records in the same order, so the two scans
 * are merged, with one page of each in memory. Records that differ are only suspects, because the
 * scans read at different times; `settle-records.ts` decides about them.
 */
import { compareKeys, type TableRecord } from './records'
import { differenceOf, type Goal, Suspects } from './settle-records'
import type { TableJob } from './table-job'
import type { Page, TableSide, TokenRange } from './table-side'

/** Suspects are settled together, because each pass has a pause. Only their keys are kept. */
const SUSPECTS_MAX = 5_000

export interface CompareEvents {
  /** A page of the source has been read. */
  onPage(page: Page): void
  /** All records below this token are equal, or have been reported. */
  onSettled(token: bigint): Promise<void>
}

/** @param range Undefined for the whole table, if the source has another partitioner. */
export async function compareRange(
  job: TableJob,
  goal: Goal,
  range: TokenRange | undefined,
  events: CompareEvents,
): Promise<void> {
  const { table, signal } = job
  const suspects = new Suspects(job, goal)
  const sources = new Scan(job.source, range, events.onPage)
  const targets = new Scan(job.target, range, () => {})
  while (!signal.aborted) {
    if (sources.needsPage || targets.needsPage) {
      const token = sources.lastToken
      await Promise.all([sources.fill(), targets.fill()])
      if (suspects.size === 0 && token !== undefined) await events.onSettled(token)
    }
    let [source, target] = [sources.current, targets.current]
    if (source === undefined && (target === undefined || goal === 'import')) break
    if (source && target) {
      // Without a common order, the sides are scanned in turn and each record is looked up.
      const order = range === undefined ? -1 : compareKeys(table, source, target)
      if (order < 0) target = undefined
      if (order > 0) source = undefined
    }
    if (source) sources.advance()
    if (target) targets.advance()
    if (differenceOf(goal, { source, target }) === undefined) continue
    // Without a common order, a record that both sides have was a suspect of the first scan.
    if (!range && !source && (await job.source.readRecord(target!))) continue
    suspects.add((source ?? target)!)
    if (suspects.size < SUSPECTS_MAX) continue
    await suspects.settle()
    if (!signal.aborted) await events.onSettled((source ?? target)!.token)
  }
  await suspects.settle()
}

class Scan {
  /** The token of the last record that was passed. */
  lastToken: bigint | undefined
  private page: Page | undefined
  private at = 0

  constructor(
    private readonly side: TableSide,
    private readonly range: TokenRange | undefined,
    private readonly onPage: (page: Page) => void,
  ) {}

  /** Undefined at the end of the range. */
  get current(): TableRecord | undefined {
    return this.page?.records[this.at]
  }

  get needsPage(): boolean {
    return this.page === undefined || (this.current === undefined && this.page.next !== undefined)
  }

  advance(): void {
    this.lastToken = this.current!.token
    this.at++
  }

  /** A page may be empty although more pages follow. */
  async fill(): Promise<void> {
    while (this.needsPage) {
      this.page = await this.side.readPage(this.range, this.page?.next)
      this.at = 0
      this.onPage(this.page)
    }
  }
}
