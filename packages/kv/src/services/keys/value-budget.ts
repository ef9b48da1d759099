import type { Timer, Timers } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import {
  type OutputBudget,
  type OutputHolder,
  OutputShare,
} from '../../base/transport/output-budget'

/** No memory is reserved while the expected size of a value (`usualBytes`) is at most this. */
const SMALL_BYTES = 4 * 1024
/** After a value below the expected size, that size falls by this share of the difference. */
const DECAY = 1 / 16
/** Values may reserve only this share of the memory for answers, as they are copied when sent. */
const SHARE_MAX = 1 / 8

/**
 * Reserves memory for values that commands have read but not yet sent, as a part of the node's
 * memory for answers. The size of a value is known only after the read. So each read reserves as
 * much as the latest reads have needed.
 */
export class ValueBudget implements OutputHolder {
  /**
   * Always empty: unlike other holders of output, this one has no client that could read slowly.
   */
  readonly connection = { bufferedBytes: 0, sentBytes: 0 }
  private readonly share: OutputShare
  private readonly waiting = new Set<() => void>()
  /** The expected size of the next value. */
  usualBytes = 0
  private heldBytes = 0

  constructor(
    private readonly budget: OutputBudget,
    private readonly timers: Timers,
    /** Reads the monotonic clock. */
    private readonly nowMs: () => number,
  ) {
    this.share = new OutputShare(budget, this, Number.POSITIVE_INFINITY)
  }

  /** Whether reads wait for memory. If so, a caller that holds a value should start no new read. */
  get isShort(): boolean {
    return this.waiting.size > 0
  }

  /** Whether the latest values were too small to need a reservation. */
  get areSmall(): boolean {
    return this.usualBytes <= SMALL_BYTES
  }

  /**
   * Runs `read`, as soon as there is memory for the value that it may find.
   * @throws CassioError CASSIO_TIMEOUT if there is none before `untilMs`; the errors of `read`.
   */
  hold<Found>(read: () => Promise<Found>, untilMs?: number): Promise<Found> {
    if (this.areSmall) return read()
    const bytes = this.usualBytes
    if (this.waiting.size === 0 && this.admitsNext()) return this.run(read, bytes)
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined
      const begin = () => {
        timer?.cancel()
        resolve(this.run(read, bytes))
      }
      this.waiting.add(begin)
      if (untilMs === undefined) return
      timer = this.timers.after(Math.max(0, untilMs - this.nowMs()), () => {
        this.waiting.delete(begin)
        const message = 'no memory for the answer became free in time'
        reject(new CassioError('CASSIO_TIMEOUT', message, { applied: 'none' }))
      })
    })
  }

  /** Updates the expected size of values, given the size of a value that was just read. */
  observe(bytes: number): void {
    const { usualBytes } = this
    const less = (usualBytes - bytes) * DECAY
    this.usualBytes = bytes > usualBytes ? bytes : Math.floor(usualBytes - less)
  }

  trim(): void {
    this.share.trim(this.heldBytes)
  }

  /** Starts the waiting reads for which there is memory now. */
  goOn(): void {
    while (this.waiting.size > 0 && this.admitsNext()) {
      const [begin] = this.waiting
      this.waiting.delete(begin!)
      begin!()
    }
  }

  onStalled(): void {}

  private admitsNext(): boolean {
    const needed = this.heldBytes + this.usualBytes
    if (this.heldBytes > 0 && needed > this.budget.bytesMax * SHARE_MAX) return false
    return this.share.admits(needed, 0)
  }

  private async run<Found>(read: () => Promise<Found>, bytes: number): Promise<Found> {
    this.heldBytes += bytes
    try {
      return await read()
    } finally {
      // After this turn, the answer is written and charged to its connection.
      this.timers.soon(() => {
        this.heldBytes -= bytes
        this.trim()
        this.goOn()
      })
    }
  }
}
