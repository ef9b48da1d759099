import type { CassioClient, Mirror } from '@cassiopeia/client'
import { forEachLimited, type Ports, Sleeper, sleep } from '@cassiopeia/env'
import { type CassioError, writeJson } from '@cassiopeia/protocol'

/**
 * Detects that another client has deleted or overwritten a key that this process registered under
 * its lease. The lease cannot detect that, because its heartbeats succeed even if its keys are
 * gone.
 *
 * Only a read at QUORUM proves such damage, because a mirror may lag behind our own writes. The
 * first read after a write learns the write's stamp. From then on, no read is needed while an
 * up-to-date mirror shows that stamp. Comparing values would not be enough: a plain write of the
 * same value, as by an import, takes the key out of the lease, and the key would outlive this
 * process.
 *
 * The audit runs in passes. A process without mirrors reads all its keys in every pass. Watching
 * each key would be quicker, but nodes limit the number of different watches. One watch of all
 * services would grow with the cluster.
 */

/** One successful write of a key. */
export interface StoredRecord {
  readonly value: object
  stamp?: string
  /** Whether a mirror has shown a different value, and no read has confirmed our write since. */
  isDoubted?: boolean
  /** Set if we lack the grant to read the key: the time at which to rewrite it just in case. */
  rewriteAtMs?: number
}

export type KeyCopy = Pick<Mirror, 'getEntry' | 'staleMs'>

export interface AuditOptions {
  /** The keys to audit. The audit updates their records, but never adds or removes a key. */
  readonly stored: ReadonlyMap<string, StoredRecord>
  readonly copyOf: ((key: string) => KeyCopy | undefined) | undefined
  /** @param what Undefined if the key cannot be read, and may well be intact. */
  readonly onDamaged: (key: string, what: 'deleted' | 'overwritten' | undefined) => void
}

const PASS_MS = 5_000
/** The least time between passes. It slows our rewrites if another program keeps writing a key. */
const PAUSE_MS = 250
/** A mirror that is staler than this is cut off from its source, so it proves nothing. */
const STALE_MS_MAX = 20_000
/** We rewrite a key this often if we may not read it. Each refused read adds to the audit log. */
const UNREADABLE_MS = 60_000
const READS_IN_FLIGHT_MAX = 16

export class RecordAudit {
  private readonly sleeper: Sleeper
  private isUrgent = false
  private isClosed = false

  constructor(
    private readonly client: Pick<CassioClient, 'getEntry'>,
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
    private readonly options: AuditOptions,
  ) {
    this.sleeper = new Sleeper(ports.timers)
  }

  async run(): Promise<void> {
    while (!this.isClosed) {
      if (!this.isUrgent) await this.sleeper.sleep(PASS_MS)
      if (this.isClosed) return
      await sleep(this.ports.timers, PAUSE_MS)
      this.isUrgent = false
      const suspects = [...this.options.stored].filter((each) => !this.isConfirmed(...each))
      const read = (each: [string, StoredRecord]) => this.read(...each)
      await forEachLimited(suspects.values(), READS_IN_FLIGHT_MAX, read, () => this.isClosed)
    }
  }

  /** Call this when a key has changed in a mirror. */
  onChange(key: string): void {
    const record = this.options.stored.get(key)
    if (record === undefined) return
    const entry = this.options.copyOf?.(key)?.getEntry(key)
    record.isDoubted = !isSame(entry?.value, record.value)
    if (!record.isDoubted && (record.stamp ?? entry?.stamp) === entry?.stamp) return
    this.isUrgent = true
    this.sleeper.wake()
  }

  close(): void {
    this.isClosed = true
    this.sleeper.wake()
  }

  private isConfirmed(key: string, { stamp, isDoubted }: StoredRecord): boolean {
    const copy = this.options.copyOf?.(key)
    if (copy === undefined || copy.staleMs > STALE_MS_MAX || isDoubted) return false
    return stamp !== undefined && copy.getEntry(key)?.stamp === stamp
  }

  /** @throws the error of a cluster that does not answer, which ends the pass. */
  private async read(key: string, record: StoredRecord): Promise<void> {
    const { stored, onDamaged } = this.options
    const report: AuditOptions['onDamaged'] = (...damage) => {
      // If we have written the key again meanwhile, the read may have seen either write.
      if (stored.get(key) === record) onDamaged(...damage)
    }
    const nowMs = this.ports.clock.monotonicMs()
    if (record.rewriteAtMs !== undefined) {
      if (nowMs >= record.rewriteAtMs) report(key, undefined)
      return
    }
    try {
      const entry = await this.client.getEntry(key, { consistency: 'QUORUM' })
      if (entry === undefined) return report(key, 'deleted')
      record.stamp ??= entry.stamp
      if (entry.stamp === record.stamp && isSame(entry.value, record.value))
        record.isDoubted = false
      else report(key, 'overwritten')
    } catch (error) {
      const { code } = error as CassioError
      if (code === 'CASSIO_FORBIDDEN') record.rewriteAtMs = nowMs + UNREADABLE_MS
      else if (code === 'CASSIO_CORRUPT') report(key, 'overwritten')
      else throw error
    }
  }
}

function isSame(found: unknown, wanted: object): boolean {
  return writeJson(found) === writeJson(wanted)
}
