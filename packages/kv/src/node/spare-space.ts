import type { Disk, Logger, Timer, Timers } from '@cassiopeia/env'
import { isDiskFull } from '@cassiopeia/env'
import { removeIfThere } from '@cassiopeia/storage'

/** The spare file's size: enough for a lock, a few records and a new log, at any block size. */
const SPARE_BYTES = 256 * 1024
const RETRY_MS = 10_000

export interface SparePorts {
  readonly disk: Disk
  readonly timers: Timers
  readonly logger: Logger
}

/**
 * A file of zeros that reserves space in a node's data directory. If the disk is completely full, a
 * starting node deletes this file. That frees space for the few files that the node must write,
 * such as its lock file. So the node can start, and its data can be read again.
 */
export class SpareSpace {
  private readonly path: string
  private keeping: Promise<void> | undefined
  private timer: Timer | undefined
  private closed = false

  constructor(
    dataDirectory: string,
    private readonly ports: SparePorts,
  ) {
    this.path = `${dataDirectory}/spare`
  }

  /** Runs `action`. If the disk is full, deletes the spare file and runs `action` once more. */
  async use<Result>(action: () => Promise<Result>): Promise<Result> {
    try {
      return await action()
    } catch (error) {
      if (!isDiskFull(error) && !isDiskFull((error as Error).cause)) throw error
      await removeIfThere(this.ports.disk, this.path)
      return action()
    }
  }

  /** Creates the file now, or else as soon as there is disk space for it. */
  keep(): void {
    this.keeping = this.make()
  }

  /** Resolves when no write is in progress. */
  async close(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    await this.keeping
  }

  private async make(): Promise<void> {
    const { disk, timers, logger } = this.ports
    try {
      const file = await disk.open(this.path, 'append')
      try {
        await file.preallocate(SPARE_BYTES)
      } finally {
        await file.close()
      }
    } catch (error) {
      // Nothing depends on the file now, and a partial file stays: it is better than none.
      logger.debug('no spare space yet', { reason: (error as Error).message })
      if (!this.closed) this.timer = timers.after(RETRY_MS, () => this.keep())
    }
  }
}
