import type { Clock } from '@cassiopeia/env'
import {
  type AuditEntry,
  BoundedMap,
  isKeyspaceKey,
  KEYSPACE_PREFIX_BYTES,
  PrefixSet,
} from '@cassiopeia/protocol'
import type { AuditFile } from './audit-file'
import { hostOf } from './authorization'

export type AuditEvent = Omit<AuditEntry, 'atMs' | 'firstMs' | 'count' | 'node'>

/** How many refusals `ACL LOG` and the console show. */
export const REFUSALS_KEPT = 128
/** Repetitions of an event within this window are merged into one further line of the log. */
const WINDOW_MS = 60_000
/** How many distinct events of one kind, such as failed logins, are tracked in one window. */
const COUNTED_MAX = 1_024

export interface AuditOptions {
  readonly node: string
  /** Reads and writes of keys with these prefixes are recorded. */
  readonly prefixes: readonly string[]
  readonly file: AuditFile | undefined
}

/**
 * Records who did what. It keeps the latest refusals in memory, and writes all events to a file if
 * there is one. The first of identical events is written immediately. Repetitions from the same
 * host are counted, and written as one line at the end of the minute.
 *
 * A permitted action is never left out of the file. But beyond `COUNTED_MAX` distinct refusals or
 * failed logins in a minute, further ones are only counted, because an attacker could fill the disk
 * with them.
 */
export class AuditLog {
  readonly prefixes: PrefixSet
  /** The latest refusals, the newest last. The key is the event as JSON (see `note`). */
  private readonly latest = new BoundedMap<AuditEntry>({ entriesMax: REFUSALS_KEPT })
  /** This minute's events, by kind and then by JSON, each with its unwritten repetitions. */
  private readonly counted = new Map<string, Map<string, AuditEntry | undefined>>()
  private dropped = 0
  private windowStartMs: number

  constructor(
    private readonly options: AuditOptions,
    private readonly clock: Clock,
  ) {
    this.prefixes = new PrefixSet(options.prefixes.map((prefix) => Buffer.from(prefix)))
    this.windowStartMs = clock.monotonicMs()
  }

  /** Whether uses of the key in these bytes are recorded. The prefixes apply in every keyspace. */
  coversKey(bytes: Uint8Array, from: number, to: number): boolean {
    const start = isKeyspaceKey(bytes, from, to) ? from + KEYSPACE_PREFIX_BYTES : from
    return this.prefixes.has(bytes, start, to)
  }

  /** Whether there is a file. Without one, only refusals are recorded. */
  get hasFile(): boolean {
    return this.options.file !== undefined
  }

  /** The latest refusals and failed logins of this node, the newest first. */
  get refusals(): readonly AuditEntry[] {
    return [...this.latest.values()].reverse()
  }

  forgetRefusals(): void {
    this.latest.clear()
  }

  note(event: AuditEvent): void {
    const isRefusal = event.outcome !== 'ok' && event.event !== 'change'
    if (!isRefusal && !this.hasFile) return
    const entry = this.entryOf(event)
    const name = JSON.stringify({ ...event, remote: hostOf(event) })
    if (isRefusal) this.rememberRefusal(name, entry)
    if (event.event === 'change') this.write(entry)
    else if (this.hasFile) this.count(name, entry)
  }

  /** Call this once a second. */
  tick(): void {
    if (this.clock.monotonicMs() >= this.windowStartMs + WINDOW_MS) this.endWindow()
  }

  /** Resolves when the lines so far are written or lost. */
  async settle(): Promise<void> {
    await this.options.file?.settle()
  }

  /** Writes the repetitions that have been counted, and waits for the file. */
  async close(): Promise<void> {
    this.endWindow()
    await this.settle()
  }

  private rememberRefusal(name: string, entry: AuditEntry): void {
    const earlier = this.latest.get(name)
    const isRepeat = earlier !== undefined && entry.atMs - earlier.atMs < WINDOW_MS
    this.latest.setNewest(name, isRepeat ? mergeRepeat(earlier, entry) : entry)
  }

  private count(name: string, entry: AuditEntry): void {
    // Each kind has a limit of its own, so that failed logins cannot hide successful ones.
    const kind = `${entry.event} ${entry.outcome === 'ok'}`
    const counted = this.counted.get(kind) ?? new Map<string, AuditEntry | undefined>()
    this.counted.set(kind, counted)
    if (counted.has(name)) counted.set(name, mergeRepeat(counted.get(name), entry))
    else if (counted.size < COUNTED_MAX) {
      counted.set(name, undefined)
      this.write(entry)
    } else if (entry.outcome === 'ok') this.write(entry)
    else this.dropped += 1
  }

  private endWindow(): void {
    this.windowStartMs = this.clock.monotonicMs()
    for (const counted of this.counted.values()) {
      for (const repeats of counted.values()) if (repeats !== undefined) this.write(repeats)
    }
    this.counted.clear()
    const count = this.dropped + (this.options.file?.takeDropped() ?? 0)
    this.dropped = 0
    if (count === 0) return
    const what = 'entries that were not written'
    const event = { event: 'dropped', user: '', protocol: 'node', remote: '', what } as const
    this.write({ ...this.entryOf({ ...event, outcome: 'CASSIO_OVERLOADED' }), count })
  }

  private entryOf(event: AuditEvent): AuditEntry {
    const atMs = Math.floor(this.clock.wallMs())
    return { atMs, firstMs: atMs, count: 1, node: this.options.node, ...event }
  }

  private write(entry: AuditEntry): void {
    this.options.file?.add(JSON.stringify(entry))
  }
}

function mergeRepeat(earlier: AuditEntry | undefined, entry: AuditEntry): AuditEntry {
  if (earlier === undefined) return entry
  return { ...entry, firstMs: earlier.firstMs, count: earlier.count + 1 }
}
