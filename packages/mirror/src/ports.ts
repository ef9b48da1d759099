import type { Clock, Timers } from '@cassiopeia/env'

/** Times in this package are on the mirror's monotonic clock, unless their name has "wall". */
export interface MirrorPorts {
  readonly clock: Clock
  readonly timers: Timers
}

/** Earlier than any time. As a `currentMs`, it means that no write is known to have arrived. */
export const NEVER = Number.NEGATIVE_INFINITY

/** Where a mirror gets its data. Cells are as users see them, without internal SERIAL records. */
export interface MirrorSource {
  /** Begins to follow changes, until `signal` fires. */
  watch(signal: AbortSignal): SourceWatch
  /**
   * Absent if the source is another mirror. The watch then sends the signal 'begin', all values,
   * and the signal 'ready'. The receiving mirror trusts those values instead of comparing stamps.
   */
  readonly reads?: SourceReads
  /** Whether CASSIO_UNAUTHORIZED is temporary, and must not end the mirror. Default: false. */
  expectsLogin?(): boolean
}

export interface SourceWatch {
  /**
   * Returns the next event. The first comes as soon as the watch has begun, later ones at least
   * every few seconds.
   * @throws when the watch has ended. The mirror then begins a new watch. It gives up after several
   *   errors in a row with the code CASSIO_FORBIDDEN, CASSIO_UNAUTHORIZED, CASSIO_INVALID,
   *   CASSIO_REFUSED or CASSIO_NO_KEYSPACE.
   */
  next(): Promise<SourceEvent>
  /** Asks for the next event early, with a `currentMs` of now or later. It never fails. */
  hurry?(): void
}

export interface SourceReads {
  /** Scans the prefix at QUORUM. Each page is a buffer of concatenated cells. */
  scan(signal: AbortSignal): AsyncIterable<Buffer>
  /** Reads a key at QUORUM. @returns undefined if it has no value, or access to it is denied. */
  get(key: Buffer, signal: AbortSignal): Promise<Buffer | undefined>
}

export interface SourceEvent {
  /** The new versions, including tombstones, as concatenated cells. */
  readonly cells: Buffer
  /** One `ChangeMark` byte for each cell. */
  readonly marks?: Buffer | undefined
  /** See `WatchAnswer.parents`. Only `MirrorSink.onSkip` needs them. */
  readonly parents?: readonly string[] | undefined
  /** 'gap': changes may be missing here. 'begin' and 'ready' take effect after `cells`. */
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
  /** Whether the initial load has finished. */
  readonly isComplete: boolean
  /** The mirror has every write that was acknowledged before this time. May be -Infinity. */
  readonly currentMs: number
}

/**
 * Receives a mirror's changes: never the same version twice, and never the removal of an absent
 * key. Keys are passed as names (`nameOfKey`). If a method throws, the mirror fails with that
 * error.
 */
export interface MirrorSink {
  /** @param cell Valid only during the call. */
  put(name: string, cell: Buffer): void
  remove(name: string, removal: Removal): void
  /**
   * Called before the changes that may follow a version which the sink never gets. After a gap,
   * these are all changes until the mirror is current up to the call.
   */
  onSkip?(): void
  /**
   * Ends a batch of changes. `state` describes the sink after the batch. While the promise is
   * pending, the mirror fetches nothing more, but changes already in flight may still arrive.
   */
  flush(state: MirrorState): void | Promise<void>
}

/** Returns a key's name: the key as a latin1 string, which can be the key of a Map. */
export function nameOfKey(key: Buffer): string {
  return key.toString('latin1')
}

export function keyOfName(name: string): Buffer {
  return Buffer.from(name, 'latin1')
}
