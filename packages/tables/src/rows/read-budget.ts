/**
 * Limits the memory of the reads of tables that are in progress. The size of a read is unknown
 * until its cells arrive, so:
 *
 * 1. A read reserves what similar reads have needed lately (`Demand`), and waits for that if
 *    necessary. A small read reserves nothing, and never waits.
 * 2. It charges its cells and its result to its `ReadShare`, which grows while memory is free.
 * 3. If none is free, the read drops all that it has, waits for twice as much, and begins again.
 * 4. A read that needs more than half of the budget is *oversized*. One such read at a time runs
 *    beside the budget. Its share always grows, so a read begins again only a few times.
 *
 * A waiting read holds nothing, so reads cannot wait for each other in a circle.
 *
 * Rejected: reserving the largest answer before each request. Nearly all answers are a thousand
 * times smaller, and only a few reads could run at a time.
 */
import { invalid, type ReadMemory } from '@cassiopeia/cql'
import { type Ports, type Timer, tuningOf } from '@cassiopeia/env'
import type { LoopTime } from '@cassiopeia/kv'
import { BoundedMap, CassioError, invariant } from '@cassiopeia/protocol'

/** A read may use this much without a reservation. The `RequestGate` limits their number. */
const FREE_BYTES = 32 * 1024
/** Until a first read has ended, those after this many reserve `GUESSED_BYTES`. */
const FIRST_READS = 16
const GUESSED_BYTES = 1024 * 1024
/** After a smaller read, a demand falls by this share of the difference. */
const DECAY = 1 / 4
/** How often a read begins again because replicas had no memory for its cells. */
const OVERLOADS_MAX = 4
/** Limits on an oversized read's result. Only rows that are sorted in memory can reach them. */
const KEPT_BUDGETS = 4
const KEPT_BYTES_MIN = 96 * 2 ** 20
const KEPT_BYTES_MAX = 2 ** 30
const TABLES_MAX = 1_024

/** Step 3. All reads share this error, because it needs no stack trace. */
const REFUSED = new CassioError('CASSIO_OVERLOADED', 'other reads use all memory for rows')

/** What the latest reads of one kind have needed. */
export class Demand {
  begun = 0
  private usualBytes: number | undefined

  get bytes(): number {
    return this.usualBytes ?? (this.begun < FIRST_READS ? 0 : GUESSED_BYTES)
  }

  raise(bytes: number): void {
    if (bytes > this.bytes) this.usualBytes = bytes
  }

  /** @param bytes The peak of a read that has ended. */
  observe(bytes: number): void {
    const { usualBytes = 0 } = this
    this.usualBytes = Math.max(bytes, Math.floor(usualBytes - (usualBytes - bytes) * DECAY))
  }
}

/** The memory of one attempt at a read. It never shrinks before `close`. */
export class ReadShare implements ReadMemory {
  reservedBytes = 0
  peakBytes = 0
  /** False for work that should rather begin again in smaller parts. */
  mayBecomeOversized = true
  private cellBytes = 0
  private keptBytes = 0
  private isClosed = false

  constructor(
    private readonly budget: ReadBudget,
    private readonly demand: Demand,
  ) {}

  get isOversized(): boolean {
    return this.reservedBytes === Number.POSITIVE_INFINITY
  }

  charge(bytes: number): void {
    this.cellBytes += bytes
    if (bytes > 0) this.grow()
  }

  keep(bytes: number): void {
    if (bytes > this.budget.keptBytesMax) {
      throw invalid("The result is too large for the node's memory. Use LIMIT, or fewer columns.")
    }
    this.keptBytes = bytes
    this.grow()
  }

  /** May be called twice. @param isComplete Whether the peak is all that the read needed. */
  close(isComplete = true): void {
    if (this.isClosed) return
    this.isClosed = true
    if (isComplete) this.demand.observe(this.peakBytes)
    if (this.reservedBytes > 0) this.budget.release(this)
  }

  private grow(): void {
    // This stops the concurrent requests of a read that has ended.
    if (this.isClosed) throw REFUSED
    const bytes = this.cellBytes + this.keptBytes
    if (bytes > this.peakBytes) this.peakBytes = bytes
    if (bytes <= this.budget.freeBytes) return
    this.demand.raise(bytes)
    if (bytes > this.reservedBytes && !this.budget.extend(this, bytes)) throw REFUSED
  }
}

export interface BudgetedRead<Result> {
  readonly demand: Demand
  /** The read waits for memory until then. */
  readonly untilMs: number
  /** Whether `attempt` may be repeated after any CASSIO_OVERLOADED, because it writes nothing. */
  readonly isReadOnly: boolean
  /** If it succeeds, the caller closes the share once it has passed the result on. */
  attempt(share: ReadShare): Result | Promise<Result>
}

interface Waiter {
  readonly demand: Demand
  readonly leastBytes: number
  readonly timer: Timer
  begin(share: ReadShare): void
}

export class ReadBudget {
  readonly freeBytes: number
  readonly keptBytesMax: number
  private readonly bytesMax: number
  private bytes = 0
  private hasOversized = false
  private isWaking = false
  private readonly waiting = new Set<Waiter>()
  private readonly waitingOversized = new Set<Waiter>()
  private readonly demands = new BoundedMap<Demand, number>({ entriesMax: TABLES_MAX })

  constructor(
    bytesMax: number,
    private readonly ports: Pick<Ports, 'timers' | 'tuning'>,
    private readonly time: Pick<LoopTime, 'refresh'>,
  ) {
    this.bytesMax = tuningOf(ports).threshold('tables.read-bytes', Math.floor(bytesMax), 16 * 1024)
    this.keptBytesMax = Math.min(Math.max(KEPT_BUDGETS * bytesMax, KEPT_BYTES_MIN), KEPT_BYTES_MAX)
    this.freeBytes = Math.min(FREE_BYTES, this.bytesMax / 16)
  }

  /** Returns the demand of a table's reads that have no prepared statement. */
  demandOf(tableNumber: number, isScan = false): Demand {
    const key = 2 * tableNumber + Number(isScan)
    if (!this.demands.has(key)) this.demands.set(key, new Demand())
    return this.demands.get(key)!
  }

  /** @throws CassioError CASSIO_OVERLOADED if no memory is free in time; the errors of the read. */
  run<Result extends object>(
    read: BudgetedRead<Result>,
    leastBytes = 0,
    overloads = 0,
  ): Result | Promise<Result> {
    const { demand } = read
    const bytes = Math.max(leastBytes, demand.bytes)
    demand.begun += 1
    const share = new ReadShare(this, demand)
    if (bytes <= this.freeBytes || (this.lineFor(bytes).size === 0 && this.reserve(share, bytes))) {
      return this.attempt(read, share, overloads)
    }
    return this.wait(read, leastBytes).then((given) => this.attempt(read, given, overloads))
  }

  /** Step 2. A running read comes before the waiting ones, unless it becomes oversized. */
  extend(share: ReadShare, bytes: number): boolean {
    const isBarred = this.waitingOversized.size > 0 || !share.mayBecomeOversized
    return !(this.isOversized(bytes) && isBarred) && this.reserve(share, bytes)
  }

  release(share: ReadShare): void {
    if (share.isOversized) this.hasOversized = false
    else this.bytes -= share.reservedBytes
    invariant(this.bytes >= 0, 'a share is released once')
    this.wakeSoon()
  }

  private attempt<Result extends object>(
    read: BudgetedRead<Result>,
    share: ReadShare,
    overloads: number,
  ): Result | Promise<Result> {
    const onError = (error: unknown) => {
      share.close(false)
      if (error === REFUSED) return this.run(read, 2 * share.peakBytes, overloads)
      const isOverload = (error as CassioError).code === 'CASSIO_OVERLOADED'
      if (!isOverload || !read.isReadOnly || overloads === OVERLOADS_MAX)
        return Promise.reject(error)
      // Larger shares mean fewer requests at a time.
      return this.run(
        read,
        Math.max(share.peakBytes, GUESSED_BYTES) * 4 ** overloads,
        overloads + 1,
      )
    }
    try {
      const result = read.attempt(share)
      return 'then' in result ? result.catch(onError) : result
    } catch (error) {
      return onError(error)
    }
  }

  private wait({ demand, untilMs }: BudgetedRead<unknown>, leastBytes: number): Promise<ReadShare> {
    return new Promise((begin, reject) => {
      const timer = this.ports.timers.after(Math.max(0, untilMs - this.time.refresh()), () => {
        this.waiting.delete(waiter)
        this.waitingOversized.delete(waiter)
        this.wakeSoon()
        reject(new CassioError('CASSIO_OVERLOADED', 'no memory for the rows became free in time'))
      })
      const waiter = { demand, leastBytes, timer, begin }
      this.lineFor(Math.max(leastBytes, demand.bytes)).add(waiter)
    })
  }

  private isOversized(bytes: number): boolean {
    return 2 * bytes > this.bytesMax
  }

  private lineFor(bytes: number): Set<Waiter> {
    return this.isOversized(bytes) ? this.waitingOversized : this.waiting
  }

  private reserve(share: ReadShare, bytes: number): boolean {
    if (this.isOversized(bytes)) {
      if (this.hasOversized) return false
      this.release(share)
      this.hasOversized = true
      share.reservedBytes = Number.POSITIVE_INFINITY
      return true
    }
    const more = bytes - share.reservedBytes
    if (this.bytes + more > this.bytesMax) return false
    this.bytes += more
    share.reservedBytes = bytes
    return true
  }

  private wakeSoon(): void {
    if (this.isWaking || this.waiting.size + this.waitingOversized.size === 0) return
    this.isWaking = true
    this.ports.timers.soon(() => {
      this.isWaking = false
      this.time.refresh()
      this.admit(this.waiting)
      this.admit(this.waitingOversized)
    })
  }

  /** A demand may have changed while its reads waited. */
  private admit(line: Set<Waiter>): void {
    for (const waiter of line) {
      const bytes = Math.max(waiter.leastBytes, waiter.demand.bytes)
      if (this.lineFor(bytes) === line) {
        const share = new ReadShare(this, waiter.demand)
        if (!this.reserve(share, bytes)) return
        waiter.timer.cancel()
        waiter.begin(share)
      } else {
        this.lineFor(bytes).add(waiter)
        this.wakeSoon()
      }
      line.delete(waiter)
    }
  }
}
