import { ValueKind } from '../cells/cell'
import { decodeValue } from './value'

/**
 * The value that a lock, semaphore or barrier stores under its key: a line (queue) of its members,
 * which are its holders and waiters. Each member has one entry, in order of arrival. The members at
 * the front are admitted (they hold the lock), and the others wait. Pure.
 */
export interface LockLine {
  readonly entries: readonly LockLineEntry[]
  /** Only for barriers: how many cycles are complete. */
  readonly round?: number
  /** Only in the result of `excerptFor`, which is never stored: its member's `turnsAhead`. */
  readonly turns?: number
}

export interface LockLineEntry {
  readonly id: string
  /** 'shared' entries do not exclude each other. */
  readonly kind: 'alone' | 'shared'
  /**
   * How many members may be admitted at a time: a semaphore's capacity, or 0 at a barrier.
   * Releases up to 0.4.0 do not store it.
   */
  readonly seats?: number
  /** An entry whose `beat` stays the same for this long is removed. */
  readonly ttlMs: number
  /** A counter that rises with each heartbeat. */
  readonly beat: number
  /** The member's own data, such as a leader's name. */
  readonly data?: unknown
  /** Whether the member has been asked to leave. */
  readonly isLeaving?: boolean
  /** The member's fencing token in hex digits. Absent if an SDK or a node before 0.7.0 wrote it. */
  readonly fence?: string
  /**
   * A value of `beat`, and the wall clock of the node that first saw that value. In a line from
   * before 0.7.0, `beat` may have risen since.
   */
  readonly seen?: readonly [beat: number, wallMs: number]
}

export function isLine({ entries }: Partial<LockLine>): boolean {
  return Array.isArray(entries)
}

/** Keeps the entries that `stays` selects. Returns undefined if the key can then be deleted. */
export function filterLine(
  line: LockLine,
  stays: (entry: LockLineEntry) => boolean,
): LockLine | undefined {
  const entries = line.entries.filter(stays)
  if (entries.length === line.entries.length) return line
  return entries.length === 0 && line.round === undefined ? undefined : { ...line, entries }
}

/** @returns the line unchanged when it has no such entry. */
export function updateLineEntry(
  line: LockLine,
  id: string,
  change: Partial<LockLineEntry>,
): LockLine {
  if (!line.entries.some((each) => each.id === id)) return line
  const entries = line.entries.map((each) => (each.id === id ? { ...each, ...change } : each))
  return { ...line, entries }
}

/** Roughly how many handovers a member must wait for; 0 if it is admitted, or has no entry. */
export function turnsAhead({ entries, turns }: LockLine, id: string): number {
  if (turns !== undefined) return turns
  const index = entries.findIndex((each) => each.id === id)
  if (index <= 0) return 0
  const { kind, seats } = entries[index]!
  if (seats) return Math.floor(index / seats)
  return kind === 'alone' ? index : entries.slice(0, index).filter(isExclusive).length
}

/** A shorter line is always read whole. */
const EXCERPT_ENTRIES_MIN = 16

/**
 * Returns what one member needs of a long line: the front, and its own entry. The front ends with
 * the last entry that it takes to keep the member waiting. So the member is admitted in the excerpt
 * exactly if it is admitted in the line. Barriers count all entries, and get the whole line.
 */
export function excerptFor(line: LockLine, id: string): LockLine {
  const { entries } = line
  const index = entries.length < EXCERPT_ENTRIES_MIN ? -1 : entries.findIndex((e) => e.id === id)
  const own = entries[index]
  if (own === undefined || own.seats === 0) return line
  const front = own.seats ?? (own.kind === 'alone' ? 1 : entries.findIndex(isExclusive) + 1)
  return {
    entries: [...entries.slice(0, Math.min(index, front)), own],
    turns: turnsAhead(line, id),
  }
}

function isExclusive({ kind }: LockLineEntry): boolean {
  return kind !== 'shared'
}

/** The nodes' clocks, which decide on expiry, may differ by this much. */
export const CLOCKS_APART_MS = 15_000

/**
 * Notes when each heartbeat was first seen, and removes the entries whose heartbeat is overdue.
 * Returns undefined if the key can be deleted.
 */
export function withoutOverdue(line: LockLine, wallMs: number): LockLine | undefined {
  const entries = line.entries.map(
    (each): LockLineEntry => (isSeen(each) ? each : { ...each, seen: [each.beat, wallMs] }),
  )
  return filterLine({ ...line, entries }, (each) => overdueMs(each) > wallMs)
}

function isSeen({ beat, seen }: LockLineEntry): boolean {
  return seen?.[0] === beat && Number.isFinite(seen[1])
}

/** When an entry of `withoutOverdue` becomes overdue, by the wall clock. */
export function overdueMs({ seen, ttlMs }: LockLineEntry): number {
  return seen![1] + ttlMs + CLOCKS_APART_MS
}

/** How long a barrier counts its cycles while no caller waits at it. */
const CYCLES_KEPT_MS = 3_600_000

/**
 * Returns the key's time to live after a write. If no member writes again within that time, all of
 * them have exceeded their `ttlMs`.
 */
export function keptForMs({ entries }: LockLine): number {
  const ttlMs = entries.map((each) => each.ttlMs)
  return Math.max(CYCLES_KEPT_MS * Number(ttlMs.length === 0), ...ttlMs) + CLOCKS_APART_MS
}

/**
 * A change that is applied to whatever the line is by then, so it cannot lose to the heartbeats of
 * other members. `beat`, `leave` and `ask` hold an entry's id.
 */
export type LineEdit =
  | { readonly join: LockLineEntry }
  | { readonly beat: string }
  | { readonly leave: string }
  /** Asks a worker to leave. */
  | { readonly ask: string }
  /** Joins a barrier, unless `round` is no longer the number of its open cycle. */
  | { readonly arrive: LockLineEntry; readonly round: number }
  /** Ends a barrier's cycle if this many parties have arrived. */
  | { readonly pass: number }

/** As the `round` of an arrival, it joins whichever cycle is open. */
export const ANY_CYCLE = -1

/** Returns the new line: `line` itself if unchanged, undefined if the key can be deleted. */
export function editLine(line: LockLine | undefined, edit: LineEdit): LockLine | undefined {
  if ('join' in edit) {
    // An earlier join may have succeeded without the member getting its fencing token. Replace it.
    const others = line?.entries.filter(({ id }) => id !== edit.join.id) ?? []
    return { ...line, entries: [...others, edit.join] }
  }
  if ('leave' in edit) return line && filterLine(line, ({ id }) => id !== edit.leave)
  if ('ask' in edit) return line && updateLineEntry(line, edit.ask, { isLeaving: true })
  if ('arrive' in edit) {
    const isOpen = edit.round === ANY_CYCLE || edit.round === (line?.round ?? 0)
    return isOpen ? editLine(line, { join: edit.arrive }) : line
  }
  if ('pass' in edit) return line && endCycle(line, edit.pass)
  const own = line?.entries.find(({ id }) => id === edit.beat)
  return own === undefined ? line : updateLineEntry(line!, own.id, { beat: own.beat + 1 })
}

function endCycle(line: LockLine, parties: number): LockLine {
  // The entries of a lock on the same key do not count, and must stay.
  const { round = 0, entries } = line
  const passing = new Set(entries.filter(({ seats }) => seats === 0).slice(0, parties))
  if (passing.size < parties) return line
  return { round: round + 1, entries: entries.filter((each) => !passing.has(each)) }
}

/** The edits `beat` (a heartbeat) and `leave` have only an id, so they never exceed this size. */
const UPKEEP_BYTES_MAX = 128

/** Whether an encoded edit can only keep or remove an entry that the line has already. */
export function isBeatOrLeave(encoded: Buffer): boolean {
  if (encoded.length > UPKEEP_BYTES_MAX) return false
  try {
    const { join, beat, leave } = Object(decodeValue(ValueKind.messagePack, encoded))
    return join === undefined && typeof (beat ?? leave) === 'string'
  } catch {
    return false
  }
}
