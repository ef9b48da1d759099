import type { RepeatedLines, Timers } from '@cassiopeia/env'
import type { WatchEvent, Watcher } from '@cassiopeia/kv'

const RETRY_MS = 500

export interface ChangeFollowerPorts {
  /** Opens a watch on all keys of one keyspace. */
  open(): Promise<Watcher>
  announce(event: WatchEvent): void
  /** Called when changes may go unreported. */
  onGap(): void
  readonly timers: Timers
  readonly repeatedLines: RepeatedLines
}

/** Watches the changes of one keyspace for notifications, and restarts after failures. */
export class ChangeFollower {
  private watcher: Watcher | undefined
  private beginning: Promise<void> | undefined
  private closed = false

  constructor(private readonly ports: ChangeFollowerPorts) {}

  /**
   * Starts the watch. Every change that begins after this has resolved will be reported.
   * @throws CassioError if this node cannot follow changes.
   */
  begin(): Promise<void> {
    this.beginning ??= this.open().catch((error: unknown) => {
      this.beginning = undefined
      throw error
    })
    return this.beginning
  }

  /** Like `begin`, but retries until it succeeds or this follower is closed. */
  keepTrying(): void {
    if (this.closed) return
    this.begin().catch(() => this.ports.timers.after(RETRY_MS, () => this.keepTrying()))
  }

  /** Idempotent. */
  close(): void {
    this.closed = true
    const { watcher } = this
    this.watcher = undefined
    watcher?.close()
  }

  private async open(): Promise<void> {
    const watcher = await this.ports.open()
    // The last subscriber may have left while the watch was opening.
    if (this.closed) watcher.close()
    else this.follow(watcher)
  }

  private follow(watcher: Watcher): void {
    const { announce, onGap, repeatedLines, timers } = this.ports
    this.watcher = watcher
    watcher.whenReady(() => {
      if (this.closed) return
      try {
        for (const event of watcher.take().events) {
          if (event.type === 'gap') onGap()
          else announce(event)
        }
        // Delivering a message may have disconnected the last subscriber, and closed this follower.
        if (!this.closed) this.follow(watcher)
      } catch (error) {
        const reason = (error as Error).message
        repeatedLines.warn('keyspace notifications are interrupted', { reason })
        this.watcher = undefined
        this.beginning = undefined
        timers.after(RETRY_MS, () => this.keepTrying())
        onGap()
      }
    })
  }
}
