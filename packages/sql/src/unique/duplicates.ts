import { invariant, type StampText } from '@cassiopeia/protocol'
import { tableIn } from '../rows'
import type { Collision } from './unique-rows'

export interface DuplicatesOwner {
  stampOf(name: string): StampText | undefined
  /** Tries again to insert a row that was skipped (left out) because of a UNIQUE conflict. */
  retry(name: string): Collision | undefined
  /** Removes a row from its table if it is there, but keeps its stored value for a retry. */
  skip(name: string, reason: string): void
}

/**
 * Tracks the rows that a view (a SQLite copy of the tables) skips because an older row has one of
 * their unique values.
 *
 * SQL never stores two rows with the same unique value, but a view can still meet them. If a value
 * moves from row A to row B, a scan or a gap in the watch may deliver B's update before A's. Also,
 * any client can write row keys directly. The view's table needs its UNIQUE index for upserts, so
 * it can hold only one of the two rows.
 *
 * The skipped row stays in memory, and is retried whenever the row that blocks it changes. A row is
 * skipped exactly if it collides with an older row that is not skipped. Only one choice of skipped
 * rows satisfies this rule, so all views with the same versions agree, in whatever order the
 * versions arrive.
 */
export class Duplicates {
  /** For each skipped row: the row that blocks it, and its claims (a key per unique value). */
  private readonly skipped = new Map<string, { blocker: string; claims: readonly string[] }>()
  private readonly byBlocker = new Groups()
  private readonly byClaim = new Groups()
  private readonly byTable = new Groups()
  private readonly skippedMs = new Map<string, number>()
  /** The rows that `settle` must still try to insert. */
  private readonly due = new Set<string>()

  constructor(private readonly owner: DuplicatesOwner) {}

  isSkipped(name: string): boolean {
    return this.skipped.has(name)
  }

  /** Returns the keys of some skipped row of the table, and of the row that blocks it. */
  exampleIn(table: string): readonly [string, string] | undefined {
    const [name] = this.byTable.get(table)
    return name === undefined ? undefined : [name, this.skipped.get(name)!.blocker]
  }

  /** The skipped rows that have the unique value which this claim stands for. */
  rowsWith(claim: string): string[] {
    return [...this.byClaim.get(claim)]
  }

  /**
   * When a row of the table was last skipped; -Infinity if none is skipped now. Until the view has
   * all writes up to that time, the collision may be false: the blocker's update may still be on
   * its way.
   */
  doubtfulSinceMs(table: string): number {
    return this.exampleIn(table) ? this.skippedMs.get(table)! : Number.NEGATIVE_INFINITY
  }

  /** Call it after a new version of a key was applied to its table. `settle` must follow. */
  onShown(name: string, hasCollided: boolean): void {
    if (this.skipped.size > 0) {
      this.forget(name)
      this.wake(name)
    }
    if (hasCollided) this.due.add(name)
    else if (this.due.size > 0) this.due.delete(name)
  }

  /** Resolves the collisions, oldest row first. Rows that merely swap values are not skipped. */
  settle(nowMs: number): void {
    const { due } = this
    while (due.size > 0) {
      for (const name of [...due].sort((a, b) => (this.isOlder(a, b) ? -1 : 1))) {
        due.delete(name)
        this.place(name, nowMs)
      }
    }
  }

  private place(name: string, nowMs: number): void {
    const { owner } = this
    const collision = owner.retry(name)
    if (collision === undefined) return
    const { blockers, claims } = collision
    invariant(blockers.length > 0, 'a row collides with another')
    const blocker = blockers.find((each) => this.isOlder(each, name))
    if (blocker === undefined) {
      for (const each of blockers) {
        owner.skip(each, reasonFor(name))
        this.onShown(each, true)
      }
      invariant(owner.retry(name) === undefined, 'a row fits once its blockers have left')
      return
    }
    owner.skip(name, reasonFor(blocker))
    this.skipped.set(name, { blocker, claims })
    this.byBlocker.add(blocker, name)
    this.byTable.add(tableIn(name), name)
    this.skippedMs.set(tableIn(name), nowMs)
    for (const claim of claims) this.byClaim.add(claim, name)
  }

  private wake(blocker: string): void {
    for (const name of [...this.byBlocker.get(blocker)]) {
      this.forget(name)
      this.due.add(name)
    }
  }

  private forget(name: string): void {
    const entry = this.skipped.get(name)
    if (entry === undefined) return
    this.skipped.delete(name)
    this.byBlocker.delete(entry.blocker, name)
    this.byTable.delete(tableIn(name), name)
    for (const claim of entry.claims) this.byClaim.delete(claim, name)
  }

  private isOlder(name: string, other: string): boolean {
    const [stamp, otherStamp] = [this.owner.stampOf(name)!, this.owner.stampOf(other)!]
    return stamp === otherStamp ? name < other : stamp < otherStamp
  }
}

function reasonFor(blocker: string): string {
  return `UNIQUE constraint failed: the older row ${blocker} has the same value`
}

/** A multimap from a group to names. Empty groups are removed. */
class Groups {
  private readonly sets = new Map<string, Set<string>>()

  get(group: string): Iterable<string> {
    return this.sets.get(group) ?? []
  }

  add(group: string, name: string): void {
    this.sets.set(group, (this.sets.get(group) ?? new Set<string>()).add(name))
  }

  delete(group: string, name: string): void {
    const set = this.sets.get(group)
    if (set?.delete(name) && set.size === 0) this.sets.delete(group)
  }
}
