import type { Ports, Timer } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { type MarkName, newMarkName } from './names'
import type { Repository } from './repository'

/**
 * Keeps retention (`--keep`) from deleting a chain of backups that is being restored. The restore
 * and the backup job may run in different clusters, so they can communicate only through the
 * repository. The restore stores a *mark* in the chain's folder: an empty object whose name says
 * when it was written.
 */

/** A mark stays valid this long after it is written, so that an interrupted restore can resume. */
const MARK_LIFE_MS = 24 * 3_600_000
const RENEW_EVERY_MS = 3_600_000
/** The timeout for writing or deleting a mark, so that the bucket cannot stall a restore. */
const REQUEST_MS = 10_000

/** Whether a mark still protects its chain. A mark dated far in the future does not. Pure. */
export function isMarkValid({ writtenAtMs }: MarkName, nowMs: number): boolean {
  return Math.abs(nowMs - writtenAtMs) < MARK_LIFE_MS
}

export class ReaderMark {
  /** Why the mark could not be written, for example because the credentials may only read. */
  problem: CassioError | undefined
  private name: string | undefined
  private timer: Timer | undefined
  private writing: Promise<void> = Promise.resolve()

  private constructor(
    private readonly repository: Repository,
    private readonly chain: string,
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
  ) {}

  /** Writes a mark, and renews it hourly. A failure is not thrown, but stored in `problem`. */
  static async set(
    repository: Repository,
    chain: string,
    ports: Pick<Ports, 'clock' | 'timers'>,
  ): Promise<ReaderMark> {
    const mark = new ReaderMark(repository, chain, ports)
    await mark.renew()
    return mark
  }

  /** Stops renewing the mark, and leaves it until it lapses. It may be called twice. */
  leave(): void {
    this.timer?.cancel()
  }

  /** Deletes the mark. It may be called twice, and never rejects. */
  async remove(): Promise<void> {
    this.leave()
    await this.writing
    await this.replace(undefined)
  }

  private renew(): Promise<void> {
    const { repository, chain, ports } = this
    const name = newMarkName(chain, Math.floor(ports.clock.wallMs()), repository.random)
    this.timer = ports.timers.after(RENEW_EVERY_MS, () => void this.renew())
    this.writing = repository.writeEmpty(name, REQUEST_MS).then(
      () => this.replace(name),
      (error) => {
        if (error instanceof CassioError) this.problem = error
      },
    )
    return this.writing
  }

  private async replace(name: string | undefined): Promise<void> {
    const former = this.name
    this.name = name
    // If this fails, retention deletes the mark later.
    if (former !== undefined) await this.repository.delete(former, REQUEST_MS).catch(() => {})
  }
}
