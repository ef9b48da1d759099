import type { CassioClient } from '@cassiopeia/client'
import { type Ports, Sleeper } from '@cassiopeia/env'
import { type CassioError, isRejected, type SqlParameters } from '@cassiopeia/protocol'
import { fingerprint, plainValue, type Reading } from './data'

export interface QueryPorts extends Pick<Ports, 'clock' | 'timers' | 'logger'> {
  readonly sql: Pick<CassioClient['sql'], 'queryValues' | 'subscribe'>
}

/** The query is rerun at least this often, since a subscription does not report staleness. */
const REPEAT_MS = 20_000
/** The least time between two runs of a query whose tables keep changing. */
const PAUSE_MS = 100
const RETRY_MS = 2_000

/**
 * The current result of a SELECT. It subscribes to the SELECT's changes, but uses them only as a
 * signal to run the query again, because the changes do not keep the order of an ORDER BY.
 */
export class Query {
  /** Undefined before the first result. */
  reading: Reading | undefined
  failure: Error | undefined
  isUsed = true
  private currentMs = 0
  private isDirty = false
  private isSubscribed = false
  private readonly closing = new AbortController()
  private readonly sleeper: Sleeper

  /** @param onChange Called after `reading` or `failure` has changed. */
  constructor(
    private readonly text: string,
    private readonly params: SqlParameters,
    private readonly ports: QueryPorts,
    private readonly onChange: (isFirst: boolean) => void,
  ) {
    this.sleeper = new Sleeper(ports.timers)
    void this.follow()
  }

  get staleMs(): number {
    return this.reading === undefined ? 0 : this.ports.clock.monotonicMs() - this.currentMs
  }

  close(): void {
    this.closing.abort()
    this.sleeper.wake()
  }

  private async follow(): Promise<void> {
    const { signal } = this.closing
    while (!signal.aborted) {
      this.isDirty = false
      try {
        await this.run()
        if (signal.aborted) return
        if (!this.isSubscribed) void this.subscribe()
        await this.sleeper.sleep(this.isDirty ? PAUSE_MS : REPEAT_MS)
      } catch (error) {
        if (signal.aborted) return
        const { code, message } = error as CassioError
        // If the login worked before, it may be renewed, so the query is retried.
        const mayBeRenewed = code === 'CASSIO_UNAUTHORIZED' && this.reading !== undefined
        if (code === undefined || (isRejected(code) && !mayBeRenewed)) {
          this.failure = error as Error
          return this.onChange(true)
        }
        this.ports.logger.warn('a query has failed', { reason: message })
        await this.sleeper.sleep(RETRY_MS)
      }
    }
  }

  private async run(): Promise<void> {
    const { signal } = this.closing
    const fromMs = this.ports.clock.monotonicMs()
    const answer = await this.ports.sql.queryValues(this.text, this.params, { signal })
    const { columns, rows, staleMs } = answer
    this.currentMs = fromMs - (staleMs ?? Number.POSITIVE_INFINITY)
    const named = rows.map((row) => Object.fromEntries(columns.map((name, i) => [name, row[i]])))
    const value = plainValue(named, 'the result of the query') as object[]
    const before = this.reading
    if (JSON.stringify(value) === JSON.stringify(before?.value)) return
    // Version each row like a key, so a row that broke the file stays blocked if others change.
    const name = `sql/${fingerprint(this.text)}/`
    const versionOf = (row: object) => [name + fingerprint(JSON.stringify(row)), 'present'] as const
    this.reading = { value, versions: value.map(versionOf) }
    this.onChange(before === undefined)
  }

  /** The subscription's initial rows also trigger a run, so that no earlier change is missed. */
  private async subscribe(): Promise<void> {
    const { signal } = this.closing
    this.isSubscribed = true
    try {
      for await (const { isLast } of this.ports.sql.subscribe(this.text, this.params, { signal })) {
        if (!isLast || this.isDirty) continue
        this.isDirty = true
        this.sleeper.wake()
      }
    } catch (error) {
      const reason = (error as Error).message
      if (!signal.aborted) this.ports.logger.warn('a query is only run every 20 s', { reason })
    }
    this.isSubscribed = false
  }
}
