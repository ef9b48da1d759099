import {
  invariant,
  KeyMap,
  momentOf,
  NO_STAMP,
  quorum,
  type StampText,
  stampTextMs,
} from '@cassiopeia/protocol'

/**
 * Decides which versions of one key a watch reports, and when. Pure.
 *
 * Each replica keeps a *journal* of the cells that it has stored. A *feed* polls the journals, and
 * a replica *shows* a version by sending it to the feed. The cell of an atomic operation is only a
 * Paxos proposal: another round may win, and the caller is then told that nothing was written. A
 * version's *parent* is the version that its round found and built on.
 *
 * A version of an atomic operation is reported only with one of three proofs that it was decided:
 *
 * 1. A majority of the replicas has stored it under the same ballot. Every later round finds that
 *    cell or a descendant. The same version under different ballots proves nothing: a rival with a
 *    ballot between them may still win.
 * 2. It is the parent of a proven version.
 * 3. An atomic read returns it (`onFound`). This covers replicas that the feed cannot reach.
 *
 * A proposal is dropped when it has lost:
 *
 * 4. Its stamp lies between a proven version and that version's parent, or between a version and
 *    the ballot under which a majority has stored that version. Stamps rise from parent to child,
 *    and later rounds have stamps above that ballot, so no decided version lies there. But a later
 *    round may apply a plain write with such a stamp, so a version under a later ballot stays.
 * 5. An atomic read returns an older version. That read runs a round if necessary, after which the
 *    proposal can no longer win.
 *
 * The remaining case is an unproven version that a newer version has overwritten. The unproven
 * version must be reported if it was acknowledged before the newer version began. In that case a
 * majority stored it under one ballot before the newer version appeared. So:
 *
 * 6. It is dropped once no majority can have stored it, because too many replicas have shown their
 *    journals up to the newer version, and these journals lack it.
 * 7. If the replicas that could tell stay silent, or have lost their journals, it is dropped and
 *    the watchers get a *gap*: a notice that changes may be missing.
 *
 * A *plain* (not atomic) write cannot lose a round. But it can be undone while only a minority has
 * it: a round that changes nothing rewrites an older version under a higher stamp. No change event
 * would follow, and a client's copy of the key would keep the undone write for ever. So:
 *
 * 8. A plain write is reported once a majority has it, or a newer version is certain to follow it.
 *    Otherwise the key is read at the consistency level ALL, which repairs the key, and the write
 *    is dropped if an older version is found. If a replica is down, nothing can refute the write,
 *    and it is reported.
 * 9. A read that finds no version at all does not refute a delete or an expired value, which may
 *    have been purged. Such a version is reported if it is plain, and causes a gap if it is atomic.
 *
 * Only the *home* datacenters run Paxos rounds. Replicas elsewhere get only decided cells, and
 * refuse any cell that would undo a plain write. So:
 *
 * 10. For a watch that follows these replicas, a decided cell counts as a plain write, and nothing
 *     refutes it.
 *
 * Order. Versions are reported by their stamps, which is the order of decisions, and a version that
 * is neither proven nor dropped holds back all newer ones. A version also waits until enough
 * replicas have shown it or a newer version, or have answered a later poll. Enough means at least
 * one replica of every quorum. Then any earlier acknowledged write is in the journal of one of
 * these replicas, and has been shown first. So no acknowledged write is skipped.
 *
 * Rejected: having coordinators announce their decisions. That costs a message for each round, and
 * a coordinator that is lost after its answer would take the decision with it.
 *
 * Rejected: rules 6 and 7 for plain writes. They would hide the first copy of a write that its
 * coordinator restamps. But while a replica is silent, that copy looks like a write that the silent
 * replica has acknowledged. So each race of two writers would stall its key, and end in a gap.
 */

/** A new version of a key. */
export interface Change {
  /** The cell as users see it, without the record of atomic operations. */
  readonly cell: Buffer
  readonly isValueless: boolean
  /**
   * The version that the change's round built on, if known. A reported change names itself instead
   * if only a later round or a read has shown it, because versions before it may be missing.
   */
  readonly parent?: StampText | undefined
}

/** An entry of a replica's journal. */
export interface ReplicaChange extends Change {
  readonly replica: string
  readonly stamp: StampText
  readonly isAtomic: boolean
  /** The change is atomic, but needs no proof: see rule 10. */
  readonly isDecided?: boolean
  /** Another datacenter may have acknowledged the change long before it came here. */
  readonly mayBeFromAfar?: boolean
  /** The change may be an old one: a hint, or a version that a later round has rewritten. */
  readonly isLate: boolean
  /** False for a node that joins or has left the replicas. It may lack earlier changes. */
  readonly isHolder: boolean
  /** The stamp under which the replica stored the cell. If undefined, rule 1 does not count it. */
  readonly ballot: StampText | undefined
}

/** The replicas of a key that acknowledge writes at the watch's consistency level. */
export interface Replicas {
  readonly ids: readonly string[]
  readonly factor: number
  /** With datacenters: the present replicas. Other members that a feed follows do not vote. */
  readonly counted?: readonly string[]
  /** Whether `ids` are a majority. During a move: of both the present and the next replicas. */
  isMajority(ids: ReadonlySet<string>): boolean
}

/** How far a feed has followed the journals of the members, by this node's monotonic clock. */
export interface Journals {
  /** The member has sent all changes that it had stored by this time, except for lost ones. */
  coveredMs(id: string): number
  /** When the member last turned out to have lost changes. */
  lostMs(id: string): number
  /** The same by the member's wall clock. */
  lostWallMs(id: string): number
}

/** A version, and the time by which some replica had it. */
interface Sighting {
  readonly stamp: StampText
  readonly cameMs: number
}

interface Version extends Change, Sighting {
  /** How many checkpoints of `ChangeVotes` preceded the version's arrival. */
  readonly age: number
  /** At this time, the replica that first showed the version did not have it yet. */
  readonly absentMs: number
  isAtomic: boolean
  isProven: boolean
  /** Whether the version was first seen in a later round, a hint or a read. */
  isIndirect: boolean
  /** Enough replicas have answered a poll that was sent after the version arrived. */
  isPolled: boolean
  parent: StampText | undefined
  /** The replicas that have stored the version, by ballot. */
  readonly takers: Map<StampText | undefined, Set<string>>
  /** The newer version that a read has returned. */
  overwriter: Sighting | undefined
}

/** The pending versions of a key whose fate a read must settle. */
export interface Question {
  readonly cells: readonly Buffer[]
  readonly stamps: readonly StampText[]
  /** The newest of these versions that is known to be atomic. */
  readonly proposed: StampText | undefined
  /** The versions are plain writes that only a minority has: see rule 8. */
  readonly isPlain: boolean
}

/**
 * The replicas that make up a round's majority take its cell within this time of each other, unless
 * a slow link delays the cell. Then only the ballot says when the first one may have taken it.
 */
const ROUND_MS_MAX = 2_000
/**
 * Under rule 7, an overwritten version waits `SILENCE_MS_MAX` for silent replicas, which is longer
 * than a poll can take. If too few replicas answer at all, the feed may be cut off. Then the
 * version waits `CUT_OFF_MS_MAX`, by which time such a feed has ended.
 */
const SILENCE_MS_MAX = 5_000
const CUT_OFF_MS_MAX = 20_000

export class KeyVersions {
  /** The highest version that was reported. */
  lastReported: StampText = NO_STAMP
  touchedMs = 0
  /** Set when rule 7 or 9 applies. `ChangeVotes` resets it. */
  hasGap = false
  /** The highest version that each replica has shown. */
  private readonly shown = new KeyMap<StampText>()
  /** Versions that are neither reported nor dropped yet, in order. */
  private pending: Version[] = []
  /** The highest ballot that is known to be decided, and its version. */
  private decided = { stamp: NO_STAMP, ballot: NO_STAMP }
  private isAsking = false

  constructor(
    private replicas: Replicas,
    private readonly journals: Journals,
  ) {}

  get isWaiting(): boolean {
    return this.pending.length > 0
  }

  /**
   * Whether this object can tell if the version was reported. A new object cannot tell, because
   * `ChangeVotes` may have reported versions of the key and then forgotten the key.
   */
  knows(stamp: StampText): boolean {
    return this.lastReported !== NO_STAMP || this.find(stamp) !== undefined
  }

  /** Whether a version is pending that arrived before the checkpoint with this number. */
  waitsSince(age: number): boolean {
    return this.pending.some((version) => version.age < age)
  }

  add(change: ReplicaChange, replicas: Replicas, age: number, nowMs: number): void {
    const { replica, stamp, ballot, parent } = change
    this.replicas = replicas
    if (change.isHolder && stamp > (this.shown.get(replica) ?? NO_STAMP)) {
      this.shown.set(replica, stamp)
    }
    const hasLost = stamp > this.decided.stamp && (ballot ?? stamp) < this.decided.ballot
    if (stamp <= this.lastReported || hasLost) return
    const version = this.find(stamp) ?? this.insert(change, age, nowMs)
    // A round that changes nothing rewrites a plain version. That version stays plain.
    if (change.isDecided || !change.isAtomic) version.isAtomic = false
    if (parent !== undefined && parent < stamp) version.parent = parent
    const takers = version.takers.get(ballot) ?? new Set()
    version.takers.set(ballot, takers.add(replica))
    // Every round needs a majority of the present replicas, so joining nodes do not matter here.
    const votes = [...takers].filter((id) => isCounted(replicas, id)).length
    const isSafe = !version.isAtomic && votes >= quorum(replicas.factor)
    if (ballot !== undefined && replicas.isMajority(takers)) this.onDecided(version, ballot)
    else if (version.isProven || isSafe) this.prove(version)
  }

  /** Adds a version that a read has returned. */
  addCurrent(change: ReplicaChange, age: number, nowMs: number): void {
    if (change.stamp <= this.lastReported) return
    const current = this.find(change.stamp) ?? this.insert(change, age, nowMs)
    current.isIndirect = true
    this.prove(current)
    for (const version of this.pending) version.isPolled ||= version.stamp <= change.stamp
  }

  /** Call it when enough replicas have sent their journals up to `untilMs`. */
  onPolled(untilMs: number): void {
    const last = this.pending.findLastIndex(({ cameMs }) => cameMs < untilMs)
    for (let at = 0; at <= last; at += 1) this.pending[at]!.isPolled = true
  }

  /**
   * Returns the versions that arrived before `beforeMs`, and that the journals have neither proven
   * nor refuted. The caller must read the key, and call `onFound`.
   */
  ask(beforeMs: number): Question | undefined {
    if (this.isAsking) return undefined
    const lastProven = this.pending.findLastIndex(({ isProven }) => isProven)
    const isDue = (each: Version) => each.isPolled && each.cameMs < beforeMs
    const isOpen = (each: Version) => needsProof(each) && each.overwriter === undefined
    const proposals = this.pending.filter((each) => isOpen(each) && isDue(each))
    const isPlain = proposals.length === 0
    const unproven = this.pending.slice(lastProven + 1)
    const open = isPlain ? unproven.filter((each) => !needsProof(each) && isDue(each)) : proposals
    if (open.length === 0) return undefined
    this.isAsking = true
    const proposed = open.findLast(({ isAtomic }) => isAtomic)?.stamp
    const cells = open.map(({ cell }) => cell)
    return { cells, stamps: open.map(({ stamp }) => stamp), proposed, isPlain }
  }

  /**
   * Applies the result of the read that `ask` has asked for.
   * @param found The key's current stamp. Undefined if the read failed; the watchers then got a
   * gap.
   */
  onFound({ stamps, isPlain }: Question, found: StampText | undefined, nowMs: number): void {
    invariant(this.isAsking, 'a key is read for a watch only after a question')
    this.isAsking = false
    const current = found === undefined ? undefined : this.find(found)
    if (current !== undefined) this.prove(current)
    this.pending = this.pending.filter((version) => {
      if (version.isProven || !stamps.includes(version.stamp)) return true
      // The proposal has turned out to be a plain write, which needs a read at ALL (rule 8).
      if (!isPlain && !needsProof(version)) return true
      // Rule 9: the version's parent is gone too, so the key may have been purged.
      if (!isPlain && found === NO_STAMP && (version.parent ?? NO_STAMP) > found) this.hasGap = true
      if (found === undefined || found < version.stamp) return false
      if (isPlain) version.isProven = true
      else version.overwriter = { stamp: found, cameMs: nowMs }
      return true
    })
  }

  /** Returns the versions to report now, in order. */
  take(nowMs: number): readonly Change[] {
    const ready: Change[] = []
    const { factor } = this.replicas
    const shown = [...this.shown].filter(([id]) => isCounted(this.replicas, id))
    const stamps = shown.map(([, stamp]) => stamp).sort()
    const overlapsEveryQuorum = factor - quorum(factor) + 1
    const witnessed = stamps.at(-overlapsEveryQuorum) ?? NO_STAMP
    const lastProven = this.pending.findLast(({ isProven }) => isProven)?.stamp ?? NO_STAMP
    for (let first = this.pending[0]; first !== undefined; first = this.pending[0]) {
      if (needsProof(first)) {
        if (!this.maySkip(first, nowMs)) break
      } else {
        if (first.stamp > lastProven || (first.stamp > witnessed && !first.isPolled)) break
        invariant(first.stamp > this.lastReported, 'a watch reports the versions of a key in order')
        this.lastReported = first.stamp
        if (first.isIndirect) first.parent ??= first.stamp
        ready.push(first)
      }
      this.pending.shift()
    }
    return ready
  }

  /** Whether an unproven version that was overwritten may be dropped, by rule 6 or 7. */
  private maySkip(version: Version, nowMs: number): boolean {
    const { journals, replicas } = this
    const newer = version.overwriter ?? this.pending.find((each) => !needsProof(each))
    if (newer === undefined) return false
    invariant(newer.stamp > version.stamp, 'only a newer version overwrites another')
    const coversAll = (id: string) =>
      journals.lostMs(id) <= version.absentMs - ROUND_MS_MAX &&
      (version.isIndirect || journals.lostWallMs(id) < stampTextMs(version.stamp)) &&
      ((this.shown.get(id) ?? NO_STAMP) >= newer.stamp || journals.coveredMs(id) > newer.cameMs)
    const silent = replicas.ids.filter((id) => !coversAll(id))
    const unnamed = version.takers.get(undefined) ?? []
    const mayBeDecided = [[], ...version.takers.values()].some(
      (takers) => new Set([...takers, ...unnamed, ...silent]).size >= quorum(replicas.factor),
    )
    if (!mayBeDecided) return true
    const sinceMs = Math.max(version.cameMs, newer.cameMs)
    const answering = replicas.ids.filter((id) => journals.coveredMs(id) > sinceMs + SILENCE_MS_MAX)
    const isCutOff = answering.length <= replicas.factor - quorum(replicas.factor)
    if (isCutOff && nowMs - sinceMs < CUT_OFF_MS_MAX) return false
    this.hasGap = true
    return true
  }

  private onDecided(version: Version, ballot: StampText): void {
    const { stamp } = version
    invariant(stamp > this.lastReported, 'a version that was reported gets no more votes')
    if (ballot > this.decided.ballot) this.decided = { stamp, ballot }
    const isLater = (each: Version) =>
      [...each.takers.keys(), each.stamp].some((taken = each.stamp) => taken >= ballot)
    this.pending = this.pending.filter(
      (each) => each.isProven || each.stamp <= stamp || isLater(each),
    )
    this.prove(version)
  }

  /** Proves a version and its ancestors, and drops their rivals. */
  private prove(newest: Version): void {
    const { pending } = this
    newest.isProven = true
    let { parent } = newest
    // A single pass, because thousands of versions may wait behind an undecided one.
    for (let at = pending.lastIndexOf(newest) - 1; at >= 0 && parent !== undefined; at -= 1) {
      const version = pending[at]!
      if (version.stamp < parent) return
      if (version.stamp === parent) {
        version.isProven = true
        parent = version.parent
      } else if (needsProof(version)) pending.splice(at, 1)
    }
  }

  private find(stamp: StampText): Version | undefined {
    return this.pending.findLast((version) => version.stamp === stamp)
  }

  private insert(change: ReplicaChange, age: number, cameMs: number): Version {
    const { cell, isValueless, stamp, isAtomic, isLate, ballot = stamp } = change
    const version: Version = {
      cell,
      isValueless,
      stamp,
      cameMs,
      age,
      absentMs: this.journals.coveredMs(change.replica),
      isAtomic,
      isProven: false,
      isIndirect: isAtomic && (isLate || momentOf(ballot) !== momentOf(stamp)),
      isPolled: false,
      parent: undefined,
      takers: new Map(),
      overwriter: undefined,
    }
    const at = this.pending.findLastIndex((each) => each.stamp < stamp) + 1
    invariant(this.pending[at]?.stamp !== stamp, 'a version waits only once')
    this.pending.splice(at, 0, version)
    return version
  }
}

export function isCounted({ counted }: Replicas, id: string): boolean {
  return counted?.includes(id) ?? true
}

function needsProof({ isAtomic, isProven }: Version): boolean {
  return isAtomic && !isProven
}
