import type { Fault } from '../leases/history'

/** The time of an event that has not happened. */
export const NEVER: number = Number.POSITIVE_INFINITY

/** Calls that wait in a line, and then hold a place in it. */
export const HOLDS = ['lock', 'readLock', 'semaphore', 'lead'] as const
/** Calls that wait until the host announces something. */
export const LISTENS = ['gate', 'event', 'watch', 'mirror'] as const

export type Kind =
  | (typeof HOLDS)[number]
  | (typeof LISTENS)[number]
  | ('barrier' | 'once' | 'lease' | 'leader' | 'announce' | 'write' | 'release')
  | ('connect' | 'disconnect')

/** What the programs of one run have seen. All times are the simulation's. */
export interface History {
  readonly clients: ClientLife[]
  readonly calls: Call[]
  readonly holds: Hold[]
  readonly faults: Fault[]
  /** Callbacks that ran in the async context of another call, or of none. */
  readonly strayCallbacks: string[]
  /** Keys and entries of lines that exist after all programs have gone. */
  readonly leftovers: string[]
}

/** One `CassioClient`. A program makes a new one after it has disconnected or was killed. */
export interface ClientLife {
  readonly program: number
  disconnectingMs: number
  disconnectedMs: number
  killedMs: number
  /** How many timers the SDK has set that have neither fired nor been cancelled. */
  timers: number
  /** `timers` shortly after `disconnect` has ended. */
  timersLeft: number
}

export interface Call {
  /** Names the call in reports. It is also the name of a leader, and the result of `once`. */
  readonly id: string
  readonly kind: Kind
  readonly key: string
  readonly client: ClientLife
  readonly beganMs: number
  endedMs: number
  waitMs?: number
  abortedMs: number
  /** 'ok', or the code of the error. Undefined while the call is in flight. */
  outcome?: string
  message?: string
  result?: unknown
  /** For the announcement that opens a gate: when the gate was closed again. */
  closedMs?: number
}

/** A lock or the like that a call has got. */
export interface Hold {
  readonly call: Call
  readonly fence: bigint
  readonly grantedMs: number
  /** The last time at which the holder found `signal.aborted` false, if it ever did. */
  trustedMs?: number
  /** When the holder found `signal.aborted` true, before it had begun to let go. */
  lostMs: number
  /** When `release` or `disconnect` has ended. */
  releasedMs: number
  /** The writes that the holder began just before it let go. It did not await them. */
  readonly writes: Call[]
}

export function isOneOf(kinds: readonly Kind[], { kind }: Call): boolean {
  return kinds.includes(kind)
}
