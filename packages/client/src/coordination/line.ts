import { type LockLine, turnsAhead } from '@cassiopeia/protocol'

export {
  filterLine,
  isLine,
  keptForMs,
  type LockLine,
  type LockLineEntry,
  updateLineEntry,
} from '@cassiopeia/protocol'

// A lock, semaphore or barrier is stored as a line: a queue with one entry per holder or waiter.
// This file decides which entries are admitted, and which are dead. Pure.

export const EMPTY: LockLine = Object.freeze({ entries: [] })

/** Whether an entry is among the first `seats`, and so admitted to a semaphore. */
export function isWithin({ entries }: LockLine, id: string, seats: number): boolean {
  const index = entries.findIndex((each) => each.id === id)
  return index >= 0 && index < seats
}

/** Whether an entry holds a lock: it is first, or it and all entries before it are 'shared'. */
export function isAdmitted({ entries }: LockLine, id: string): boolean {
  const index = entries.findIndex((each) => each.id === id)
  if (index <= 0) return index === 0
  return entries.slice(0, index + 1).every(({ kind }) => kind === 'shared')
}

/** Finds entries whose heartbeat has stopped for their `ttlMs`. It uses only the local clock. */
export class DeadEntryDetector {
  private readonly seen = new Map<string, { readonly beat: number; readonly sinceMs: number }>()

  findDead({ entries }: LockLine, nowMs: number): string[] {
    const known = new Set(entries.map(({ id }) => id))
    for (const id of this.seen.keys()) if (!known.has(id)) this.seen.delete(id)
    return entries.flatMap(({ id, beat, ttlMs }) => {
      const last = this.seen.get(id)
      if (last?.beat !== beat) this.seen.set(id, { beat, sinceMs: nowMs })
      else if (nowMs - last.sinceMs > ttlMs) return [id]
      return []
    })
  }
}

/** The bounds of a waiter's pause: in all, and for each handover that it waits for. */
const PAUSE_MS = { min: 1, perTurnMax: 20, max: 2_000 }

/** Paces the polls of a waiter: it looks again when half of its expected wait has passed. */
export class PollPace {
  private first: { readonly turns: number; readonly atMs: number } | undefined

  pauseMs(line: LockLine, id: string, nowMs: number): number {
    // At a barrier, every entry is shared. Its callers poll less often the later they came.
    const isBarrier = line.entries[0]?.seats === 0
    const turns = isBarrier ? line.entries.findIndex((e) => e.id === id) : turnsAhead(line, id)
    this.first ??= { turns, atMs: nowMs }
    const turnMs = (nowMs - this.first.atMs) / (1 + Math.max(0, this.first.turns - turns))
    const perTurnMs = Math.min(Math.max(PAUSE_MS.min, turnMs / 2), PAUSE_MS.perTurnMax)
    return Math.min(Math.max(1, turns) * perTurnMs, isBarrier ? PAUSE_MS.max / 4 : PAUSE_MS.max)
  }
}
