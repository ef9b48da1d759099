import type { Clock, Timers } from '@cassiopeia/env'

/** Times in this package are those of the mirror's monotonic clock, unless they are named wall. */
export interface MirrorPorts {
  readonly clock: Clock
  readonly timers: Timers
}

/** The time before all others: nothing is known to be current. */
export const NEVER = Number.NEGATIVE_INFINITY

/** Where a mirror gets its keys. Versions are cells as users see them, without SERIAL records. */
export interface MirrorSource {
  /** Begins to follow changes, until `signal` fires. */
  watch(signal: AbortSignal): SourceWatch
  /**
   * Absent if the source is another mirror. Its watch then sends 'begin', all values and 'ready',
   * and the mirror trusts it instead of comparing stamps.
   */
  readonly reads?: SourceReads
  /** Whether CASSIO_UNAUTHORIZED may pass, so that it does not end the mirror. Default: no. */
  expectsLogin?(): boolean
}

export interface SourceWatch {
  /**
   * Returns the next event. The first comes as soon as the watch has begun, later ones at least
   * every few seconds.
   * @throws when the watch has ended. The mirror begins another one, unless the code is
   *   CASSIO_FORBIDDEN, CASSIO_UNAUTHORIZED, CASSIO_INVALID, CASSIO_REFUSED or
   *   CASSIO_NO_KEYSPACE several times in a row.
   */
  next(): Promise<SourceEvent>
  /** Asks for an event whose `currentMs` is now or later, sooner than usual. It never fails. */
  hurry?(): void
}

export interface SourceReads {
  /** Scans the prefix at QUORUM. Each page has cells, one after the other. */
  scan(signal: AbortSignal): AsyncIterable<Buffer>
  /** Reads a key at QUORUM. @returns undefined if it has no value, or may not be read. */
  get(key: Buffer, signal: AbortSignal): Promise<Buffer | undefined>
}

export interface SourceEvent {
  /** The new versions, including tombstones, one after the other. */
  readonly cells: Buffer
  /** One `ChangeMark` byte for each cell. */
  readonly marks?: Buffer | undefined
  /** 'gap': changes may be missing here. 'begin' and 'ready' apply after the cells. */
  readonly signal?: 'gap' | 'begin' | 'ready' | undefined
  /** With this event, every write that was acknowledged before this time has been reported. */
  readonly currentMs?: number | undefined
  /** The nodes' clocks showed `wallMs` at some time between `sinceMs` and now. */
  readonly time?: { readonly wallMs: number; readonly sinceMs: number } | undefined
}

/** Why a key has left a mirror. */
export interface Removal {
  /** The stamp of the delete. Undefined if the key has expired, or was found to be missing. */
  readonly stamp: string | undefined
  readonly isExpired: boolean
}

export interface MirrorState {
  /** Whether the mirror has had all keys at some time. */
  readonly isComplete: boolean
  /** The mirror has every write that was acknowledged before this time. May be -Infinity. */
  readonly currentMs: number
}

/**
 * Gets the differences: no version twice, and no removal of a key that it does not have. Keys are
 * given by their names (`nameOfKey`). If a method throws, the mirror fails with that error.
 */
export interface MirrorSink {
  /** @param cell Valid only during the call. */
  put(name: string, cell: Buffer): void
  remove(name: string, removal: Removal): void
  /**
   * Ends a batch of changes. `state` holds once they are applied. While the promise is pending, the
   * mirror fetches nothing more, although changes that were on their way may still come.
   */
  flush(state: MirrorState): void | Promise<void>
}

/** A key as a string with one character for each byte, which a Map can hold. */
export function nameOfKey(key: Buffer): string {
  return key.toString('latin1')
}

export function keyOfName(name: string): Buffer {
  return Buffer.from(name, 'latin1')
}
