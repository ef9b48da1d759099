import { type Ports, type Timers, tuningOf } from '@cassiopeia/env'
import { FrameMemory } from '@cassiopeia/protocol'

/** At most this many bytes of buffers are kept for reuse by later frames. */
const MEMORY_BYTES_MAX = 8 * 1024 * 1024
/**
 * If a link has collected more output than this in one turn of the event loop, the output is sent
 * immediately, so that the other side can work on it. Otherwise nodes that are busy for
 * milliseconds in each turn would wait for each other.
 */
const EARLY_BYTES = 16 * 1024

/** An output that collects data during a turn of the event loop. */
export interface Flushable {
  flush(): void
}

/**
 * Writes to each connection once, at the end of an event-loop turn, however many messages it has
 * collected. Doing all these writes in a row is also cheaper than doing them between other work:
 * each receiving process wakes up only once.
 */
export class Flusher {
  /** The frames of all connections are built in this memory. */
  readonly memory: FrameMemory = new FrameMemory(MEMORY_BYTES_MAX)
  readonly earlyBytes: number
  private waiting: Flushable[] = []
  private spare: Flushable[] = []
  private isBlocking = false

  constructor(
    private readonly timers: Timers,
    ports: Pick<Ports, 'tuning'> = {},
  ) {
    this.earlyBytes = tuningOf(ports).threshold('transport.early-bytes', EARLY_BYTES, 1)
  }

  /** Flushes the item at the end of this turn. Do not request it again before then. */
  request(item: Flushable): void {
    if (this.waiting.push(item) === 1 && !this.isBlocking) this.timers.soon(this.run)
  }

  /** Flushes before and after work that blocks, so that other nodes work meanwhile. */
  readonly runBlocking = (work: () => void): void => {
    if (this.waiting.length > 0) this.run()
    this.isBlocking = true
    try {
      work()
    } finally {
      this.isBlocking = false
      this.run()
    }
  }

  private readonly run = (): void => {
    const items = this.waiting
    this.waiting = this.spare
    for (const item of items) item.flush()
    items.length = 0
    this.spare = items
  }
}
