import {
  BoundedMap,
  cellKey,
  invariant,
  KeyMap,
  quorum,
  type StampText,
  stampTextMs,
} from '@cassiopeia/protocol'
import {
  type Change,
  isCounted,
  type Journals,
  KeyVersions,
  type Question,
  type ReplicaChange,
  type Replicas,
} from './key-versions'

/** A change that may have been reported before. */
export interface UncertainChange {
  readonly change: ReplicaChange
  readonly replicas: Replicas
}

/** A request to read one key, to learn which version took effect. See `KeyVersions.ask`. */
export interface KeyQuestion extends Question {
  readonly versions: KeyVersions
}

/** What a feed needs of `ChangeVotes`. The feed of a table has `RowVotes` instead. */
export type Votes = Pick<ChangeVotes, keyof ChangeVotes>

export interface ChangeVotesOptions {
  /** Versions with older stamps existed before the watch began. */
  readonly sinceMs: number
  /** Versions with older stamps may have been reported by an earlier feed of the watch. */
  readonly resumedMs: number
  /** At most this many keys are remembered. */
  readonly keysMax: number
}

/**
 * A key is remembered for this long after its last change, because a Paxos round may write the same
 * version again.
 */
const MEMORY_MS = 60_000

/**
 * Merges the changes from the replicas' journals into the one stream that a *feed* reports to its
 * watchers: each version once, and the versions of a key in the order of their stamps. Pure.
 *
 * This class *remembers* each key that has changed lately, in a `KeyVersions`, which has the rules
 * for one key. For any other key, this class decides whether a change is new, was reported before,
 * or is in doubt and must be checked by a read.
 */
export class ChangeVotes {
  /** Changes in doubt. The feed reads their keys, and calls `confirm` for those still current. */
  doubts: UncertainChange[] = []
  /** Set when an acknowledged change may have been dropped. The feed resets it. */
  hasGap = false
  /** The remembered keys, in the order of their last changes. */
  private readonly keys = new KeyMap<KeyVersions>()
  /**
   * The keys with *pending* versions, which are neither reported nor dropped yet. `unsettled` has
   * the keys with a pending version that arrived before the last `checkpoint`.
   */
  private readonly waiting = new Set<KeyVersions>()
  private unsettled = new Set<KeyVersions>()
  /** Late changes (such as hints) of keys that are not remembered, and which replicas sent them. */
  private readonly late: BoundedMap<Set<string>>
  /** The time of the newest stamp that was reported for any key that is forgotten now. */
  private floorMs = 0
  /** The number of calls of `checkpoint` so far. */
  private age = 0

  constructor(
    private readonly journals: Journals,
    private readonly options: ChangeVotesOptions,
  ) {
    this.late = new BoundedMap({ entriesMax: options.keysMax })
  }

  get isWaiting(): boolean {
    return this.waiting.size > 0
  }

  /** Whether all changes that were added before the last `checkpoint` are reported or dropped. */
  get isSettled(): boolean {
    return this.unsettled.size === 0
  }

  checkpoint(): void {
    invariant(this.isSettled, 'a checkpoint follows only one that is settled')
    this.age += 1
    this.unsettled = new Set(this.waiting)
  }

  /** Adds a change from a replica's journal. @returns the changes to report now, in order. */
  add(change: ReplicaChange, replicas: Replicas, nowMs: number): readonly Change[] {
    const name = nameOf(change)
    if (!this.keys.get(name)?.knows(change.stamp) && !this.isUnreported(change)) {
      const isDoubt = !change.isLate || this.mayBeUnreported(name, change, replicas)
      if (isDoubt) this.doubts.push({ change, replicas })
      return []
    }
    const versions = this.touch(name, replicas, nowMs)
    versions.add(change, replicas, this.age, nowMs)
    const ready = this.take(versions, nowMs)
    this.forget(nowMs)
    return ready
  }

  /** Call it when a read has shown that one of `doubts` is current. @returns as `add`. */
  confirm({ change, replicas }: UncertainChange, nowMs: number): readonly Change[] {
    const versions = this.touch(nameOf(change), replicas, nowMs)
    versions.addCurrent(change, this.age, nowMs)
    return this.take(versions, nowMs)
  }

  /**
   * Call it when enough replicas have sent their journals up to `untilMs`. A change that had
   * arrived by then need not wait any longer, because all writes that were acknowledged before that
   * change are known now. @returns as `add`.
   */
  complete(untilMs: number, nowMs: number): readonly Change[] {
    return [...this.waiting].flatMap((versions) => {
      versions.onPolled(untilMs)
      return this.take(versions, nowMs)
    })
  }

  /** Returns keys that must be read, because a version has been pending since before `beforeMs`. */
  ask(beforeMs: number, countMax: number): readonly KeyQuestion[] {
    const questions: KeyQuestion[] = []
    for (const versions of this.waiting) {
      if (questions.length === countMax) break
      const question = versions.ask(beforeMs)
      if (question !== undefined) questions.push({ ...question, versions })
    }
    return questions
  }

  /** See `KeyVersions.onFound`. @returns as `add`. */
  onFound(question: KeyQuestion, found: StampText | undefined, nowMs: number): readonly Change[] {
    question.versions.onFound(question, found, nowMs)
    return this.take(question.versions, nowMs)
  }

  /** For a key that is not remembered: whether the change is certainly new to the watchers. */
  private isUnreported({ stamp, isLate, isAtomic }: ReplicaChange): boolean {
    const ms = stampTextMs(stamp)
    if (ms <= this.floorMs) return false
    // A late atomic change may still be new: a round that finds a proposal on one replica decides
    // it by writing it again.
    return !isLate || (isAtomic && ms >= Math.max(this.options.sinceMs, this.options.resumedMs))
  }

  /**
   * Whether a late change, such as a hint, may not have been reported yet. If only one replica
   * stores the change late, because that replica was down, the other replicas have sent it in time.
   * So the change is in doubt only once two replicas have stored it late, or the key's only replica
   * has. A write that was delayed in another datacenter may be new to the watchers even if its
   * stamp is older than the watch.
   */
  private mayBeUnreported(key: string, change: ReplicaChange, replicas: Replicas): boolean {
    const { replica, stamp, mayBeFromAfar = false } = change
    const { factor } = replicas
    if (!isCounted(replicas, replica)) return false
    if (stampTextMs(stamp) < this.options.sinceMs && !mayBeFromAfar) return false
    const name = `${stamp} ${key}`
    const shown = this.late.get(name) ?? new Set()
    if (shown.has(replica)) return false
    this.late.set(name, shown.add(replica))
    // A write from another datacenter is checked again at a majority: earlier reads may miss it.
    return shown.size === Math.min(factor, 2) || (mayBeFromAfar && shown.size === quorum(factor))
  }

  private touch(name: string, replicas: Replicas, nowMs: number): KeyVersions {
    const versions = this.keys.get(name) ?? new KeyVersions(replicas, this.journals)
    this.keys.delete(name)
    this.keys.set(name, versions)
    versions.touchedMs = nowMs
    return versions
  }

  private take(versions: KeyVersions, nowMs: number): readonly Change[] {
    const ready = versions.take(nowMs)
    this.hasGap ||= versions.hasGap
    versions.hasGap = false
    if (versions.isWaiting) this.waiting.add(versions)
    else this.waiting.delete(versions)
    if (!versions.waitsSince(this.age)) this.unsettled.delete(versions)
    invariant(this.unsettled.size <= this.waiting.size, 'only keys that wait are unsettled')
    return ready
  }

  private forget(nowMs: number): void {
    for (const [name, versions] of this.keys) {
      const isOld = nowMs - versions.touchedMs > MEMORY_MS || this.keys.size > this.options.keysMax
      if (!isOld || versions.isWaiting) return
      invariant(!this.waiting.has(versions), 'a key that waits is remembered')
      this.keys.delete(name)
      this.floorMs = Math.max(this.floorMs, stampTextMs(versions.lastReported))
    }
  }
}

function nameOf({ cell }: Change): string {
  return cellKey(cell, 0).toString('latin1')
}
