import type { Clock, RepeatedLines } from '@cassiopeia/env'
import { keyspaceIdOfKey } from '@cassiopeia/protocol'

/** How many of the latest slow requests are stored. */
export const SLOW_REQUESTS_KEPT = 128
/** Longer keys are truncated. */
const KEY_BYTES_SHOWN = 120

export interface SlowRequest {
  /** A sequence number, from 0. `SlowRequests.forget` does not reset it. */
  readonly id: number
  readonly atMs: number
  readonly tookMs: number
  readonly verb: string
  readonly level: string
  readonly outcome: string
  /** The first bytes of the key; undefined for requests without a key, or with several. */
  readonly key: Buffer | undefined
}

/** Stores the latest slow requests, and logs some of them. */
export class SlowRequests {
  /** Requests that take at least this long are slow. */
  readonly limitMs: number
  /** The latest first. */
  private kept: SlowRequest[] = []
  private nextId = 0

  /** @param limitMs If 0, no request counts as slow. */
  constructor(
    limitMs: number,
    private readonly clock: Pick<Clock, 'wallMs'>,
    private readonly lines: Pick<RepeatedLines, 'warn'>,
  ) {
    this.limitMs = limitMs || Number.POSITIVE_INFINITY
  }

  /**
   * Stores and logs a slow request. The key is copied.
   * @param name What the log shows in place of the key.
   */
  note(
    verb: string,
    level: string,
    outcome: string,
    tookMs: number,
    key?: Buffer,
    name?: string,
  ): void {
    const shown = key && Buffer.from(key.subarray(0, KEY_BYTES_SHOWN))
    const [id, atMs] = [this.nextId, this.clock.wallMs()]
    this.nextId += 1
    this.kept.unshift({ id, atMs, tookMs, verb, level, outcome, key: shown })
    if (this.kept.length > SLOW_REQUESTS_KEPT) this.kept.pop()
    const text = name ?? shown?.toString('utf8')
    const keyspaceId = shown === undefined ? 0 : keyspaceIdOfKey(shown)
    const isCut = name === undefined && key !== undefined && key.length > KEY_BYTES_SHOWN
    this.lines.warn('slow request', {
      verb,
      // `level` is the log's own field.
      consistency: level,
      outcome,
      ms: Math.round(tookMs),
      ...(keyspaceId !== 0 && { keyspaceId }),
      ...(text !== undefined && { key: isCut ? `${text}…` : text }),
    })
  }

  get list(): readonly SlowRequest[] {
    return this.kept
  }

  forget(): void {
    this.kept = []
  }
}
