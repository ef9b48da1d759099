import {
  CELL_STAMP_AT,
  cellKey,
  quorum,
  type StampText,
  stampMs,
  stampText,
} from '@cassiopeia/protocol'

/** A new version of a key. */
export interface Change {
  /** The cell as users see it, without the record of atomic operations. */
  readonly cell: Buffer
  readonly isValueless: boolean
}

interface Version extends Change {
  readonly stamp: StampText
  readonly cameMs: number
  /** How many checkpoints came before it. */
  readonly age: number
}

/** What is known about one key. */
interface KeyState {
  /** The highest version that was reported. */
  told: StampText
  /** The highest version that each replica has shown. */
  readonly shown: Map<string, StampText>
  /** Versions that are not reported yet, in order. */
  pending: readonly Version[]
  touchedMs: number
}

/**
 * A key is remembered for this long after its last change, because an atomic operation may write it
 * again.
 */
const MEMORY_MS = 60_000
/** At most this many keys are remembered. */
const KEYS_MAX = 16_384
const NOTHING: StampText = ''

/**
 * Merges the changes that replicas show into one order: each version once, and the versions of a
 * key in the order of their stamps. Pure.
 *
 * A version is reported when enough replicas have shown it, or a newer one. Enough means that one
 * of them must hold whatever a quorum acknowledged before. That replica has shown the earlier write
 * first. So no acknowledged write is skipped because a later one arrives sooner. A version that
 * fewer replicas have taken is reported once enough others have answered that they have no other
 * changes.
 */
export class ChangeVotes {
  /**
   * Changes that may have been reported before. The owner must look up whether they are still the
   * current versions.
   */
  doubtful: Change[] = []
  private readonly keys = new Map<string, KeyState>()
  /** Late changes of keys that are not remembered, and the replicas that have shown them. */
  private readonly late = new Map<string, Set<string>>()
  /** The time of the newest stamp that was reported for any key that is forgotten now. */
  private floorMs = 0
  private age = 0
  private pendingVersions = 0
  /** How many of the pending versions came before the last checkpoint. */
  private unsettled = 0

  /** @param sinceMs Versions with older stamps existed before the watch began. */
  constructor(private readonly sinceMs: number) {}

  /** Whether any changes wait for more replicas. */
  get isWaiting(): boolean {
    return this.pendingVersions > 0
  }

  /** Whether everything that was shown before the last `checkpoint` has been reported. */
  get isSettled(): boolean {
    return this.unsettled === 0
  }

  checkpoint(): void {
    this.age += 1
    this.unsettled = this.pendingVersions
  }

  /**
   * Adds a change that a replica has shown.
   * @param isLate The change may be an old one.
   * @param factor How many replicas the key has.
   * @returns the changes to report now, in order.
   */
  add(
    replica: string,
    change: Change,
    isLate: boolean,
    factor: number,
    nowMs: number,
  ): readonly Change[] {
    const { cell } = change
    const ms = stampMs(cell, CELL_STAMP_AT)
    const name = cellKey(cell, 0).toString('latin1')
    let state = this.keys.get(name)
    if (state === undefined) {
      if (isLate && ms < this.sinceMs) return []
      if (isLate ? this.isNews(replica, change, factor) : ms <= this.floorMs) {
        this.doubtful.push(change)
        return []
      }
      if (isLate) return []
      state = newState(nowMs)
    } else this.keys.delete(name)
    // The keys stay in the order of their last changes.
    this.keys.set(name, state)
    state.touchedMs = nowMs
    this.forget(nowMs)

    const stamp = stampText(cell, CELL_STAMP_AT)
    if (stamp > (state.shown.get(replica) ?? NOTHING)) state.shown.set(replica, stamp)
    this.insert(state, stamp, change, nowMs)
    const shown = [...state.shown.values()].sort()
    const needed = factor - quorum(factor) + 1
    return this.tell(state, shown.at(-needed) ?? NOTHING)
  }

  /**
   * Call it if a doubtful change is the current version of its key. @returns it, if it must be
   * reported.
   */
  confirm(change: Change, nowMs: number): readonly Change[] {
    const name = cellKey(change.cell, 0).toString('latin1')
    const stamp = stampText(change.cell, CELL_STAMP_AT)
    const state = this.keys.get(name) ?? newState(nowMs)
    this.keys.set(name, state)
    this.insert(state, stamp, change, nowMs)
    return this.tell(state, stamp)
  }

  /**
   * Call it when enough replicas have shown everything that they had taken by `untilMs`. Then no
   * unknown write can have been acknowledged before the changes that had arrived by that time.
   * @returns these changes.
   */
  complete(untilMs: number): readonly Change[] {
    if (this.pendingVersions === 0) return []
    const told: Change[] = []
    for (const state of this.keys.values()) {
      const last = state.pending.findLast(({ cameMs }) => cameMs < untilMs)
      if (last !== undefined) told.push(...this.tell(state, last.stamp))
    }
    return told
  }

  /**
   * Whether a late change may be unreported. If only one replica takes it late, because it was
   * away, the others have shown it in time. So it must reach two replicas late, or the key's only
   * replica.
   */
  private isNews(replica: string, { cell }: Change, factor: number): boolean {
    const name = `${stampText(cell, CELL_STAMP_AT)} ${cellKey(cell, 0).toString('latin1')}`
    const shown = this.late.get(name) ?? new Set()
    this.late.set(name, shown.add(replica))
    if (this.late.size > KEYS_MAX) this.late.delete(this.late.keys().next().value!)
    return shown.size === Math.min(factor, 2)
  }

  private insert(state: KeyState, stamp: StampText, change: Change, cameMs: number): void {
    const { pending, told } = state
    if (stamp <= told || pending.some((each) => each.stamp === stamp)) return
    this.pendingVersions += 1
    const version = { ...change, stamp, cameMs, age: this.age }
    state.pending = [...pending, version].sort((a, b) => (a.stamp < b.stamp ? -1 : 1))
  }

  /** Returns the versions up to `limit`, which count as reported from now on. */
  private tell(state: KeyState, limit: StampText): readonly Change[] {
    const { pending } = state
    if (pending.length === 0 || pending[0]!.stamp > limit) return []
    const told = pending.filter(({ stamp }) => stamp <= limit)
    state.pending = pending.slice(told.length)
    state.told = told.at(-1)!.stamp
    this.pendingVersions -= told.length
    this.unsettled -= told.filter(({ age }) => age < this.age).length
    return told
  }

  private forget(nowMs: number): void {
    for (const [name, { told, pending, touchedMs }] of this.keys) {
      const isOld = nowMs - touchedMs > MEMORY_MS || this.keys.size > KEYS_MAX
      if (!isOld || pending.length > 0) return
      this.keys.delete(name)
      if (told !== NOTHING) this.floorMs = Math.max(this.floorMs, msOf(told))
    }
  }
}

function newState(nowMs: number): KeyState {
  return { told: NOTHING, shown: new Map(), pending: [], touchedMs: nowMs }
}

function msOf(stamp: StampText): number {
  return Number.parseInt(stamp.slice(0, 12), 16)
}
