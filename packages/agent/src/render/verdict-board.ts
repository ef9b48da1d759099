import type { CassioClient } from '@cassiopeia/client'
import type { Logger } from '@cassiopeia/env'
import { LASTING } from '../lasting'
import type { RenderFailure } from './drafts'
import { Incomplete, type Sources } from './sources'
import type { Target } from './target'
import { parseVerdict, RENDERS_PREFIX, type Verdict } from './verdict'

export interface BoardNames {
  readonly name: string
  readonly host: string
  /** Whether rendering fails if it may not read verdicts (hosts' reports of harmful changes). */
  readonly isNeeded: boolean
}

/** Shares verdicts (reports of harmful changes) on one file, in the keys `renders/NAME/HOST`. */
export class VerdictBoard {
  /** Resolves when no write is under way. */
  settled: Promise<void> = Promise.resolve()
  private readonly prefix: string
  private isWriting = false
  private isForbidden = false
  /** This host's verdict in the cluster, as of the last `read`. */
  private own: Verdict | undefined

  constructor(
    private readonly names: BoardNames,
    private readonly sources: Sources,
    private readonly target: Target,
    private readonly client: Pick<CassioClient, 'set' | 'del'>,
    private readonly logger: Logger,
  ) {
    this.prefix = `${RENDERS_PREFIX}${names.name}/`
  }

  /**
   * @param template The fingerprint of the file's template.
   * @returns the verdicts on this template, or why they are not known.
   */
  read(template: string): Verdict[] | RenderFailure {
    if (this.isForbidden) return []
    try {
      const entries = this.sources.read(`prefix:${this.prefix}`).value as { value: unknown }[]
      const shared = entries.flatMap(({ value }) => parseVerdict(value) ?? [])
      this.own = shared.find(({ host }) => host === this.names.host)
      const all = [...shared, this.target.state.verdict]
      return all.filter((each): each is Verdict => each?.template === template)
    } catch (error) {
      const { message } = error as Error
      if (!(error instanceof Incomplete)) return { kind: 'verdict', message }
      const { code } = (error.failure ?? {}) as { code?: string }
      this.isForbidden = code === 'CASSIO_FORBIDDEN' && !this.names.isNeeded
      return this.isForbidden ? [] : { kind: 'incomplete', message, failure: error.failure }
    }
  }

  /** Publishes the verdict that is saved on disk, or drops it from disk if the cluster has it. */
  async keepUp(): Promise<void> {
    const { verdict } = this.target.state
    if (verdict === undefined) return
    const hasArrived = JSON.stringify(verdict) === JSON.stringify(this.own)
    if (hasArrived) await this.target.save({ verdict: undefined })
    else this.publish()
  }

  /** Starts writing the saved verdict, without waiting: the host may be cut off. */
  publish(): void {
    const { verdict } = this.target.state
    this.write(() => this.client.set(this.prefix + this.names.host, verdict, LASTING))
  }

  /** Removes this host's verdict from the cluster. Called once the file has all current data. */
  withdraw(): void {
    if (this.own !== undefined) this.write(() => this.client.del(this.prefix + this.names.host))
  }

  private write(request: () => Promise<unknown>): void {
    if (this.isWriting) return
    this.isWriting = true
    this.settled = (async () => {
      try {
        await request()
      } catch (error) {
        this.logger.warn('the verdict cannot be written', { reason: (error as Error).message })
      }
      this.isWriting = false
    })()
  }
}
