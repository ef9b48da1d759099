import { BoundedMap, KeyMap } from '@cassiopeia/protocol'
import type { KeyQuestion, UncertainChange, Votes } from './change-votes'
import type { Change, ReplicaChange, Replicas } from './key-versions'

/** A write that only a minority of its replicas has shown. */
interface Pending {
  readonly takers: Set<string>
  readonly cameMs: number
  /** When it last came. A client may repeat the very same write. */
  lastMs: number
  /** The number of checkpoints before its arrival. */
  readonly age: number
  isReported: boolean
}

/** Limits the memory of pending writes, and separately that of reported and of late ones. */
const BYTES_MAX = 8 * 1024 * 1024
const ENTRY_BYTES = 200
/** A majority usually shows a write within this time. */
const PROMPT_MS = 500

/**
 * Decides when the feed of a CQL table names a written row. Its watchers then read the row from a
 * quorum, so the order does not matter, and naming a row too often is harmless. Pure.
 *
 * The rule: **a row is named once more after its write has become visible to every quorum.**
 *
 * 1. A write is reported when a majority of its replicas has shown it.
 * 2. The feed may learn of an acknowledged write from only one replica, because the others can
 *    store it later and then lose their journals. So a write without a majority stays pending until
 *    no coordinator can acknowledge it any more, and is reported then. Meanwhile it holds back the
 *    cursor. It is also reported after `PROMPT_MS`, since it is usually visible by then.
 * 3. If too many writes are pending, gaps replace further ones, until the same wait is over.
 * 4. Hints and repair's copies are *late*. They acknowledge nothing, so they are never pending. If a
 *    quorum has missed their write, a majority gets it late, and rule 1 applies. So the return of
 *    one node causes no events. Writes from another datacenter may be too many to remember, so
 *    with datacenters each late one is reported.
 */
export class RowVotes implements Votes {
  readonly doubts: UncertainChange[] = []
  hasGap = false
  /** By the bytes of the journal's entry, in the order of arrival. '' stands for rule 3. */
  private readonly pending = new KeyMap<Pending>()
  /** The sizes of reported writes that further replicas will probably show. */
  private readonly reported: BoundedMap<number>
  /** The replicas that have shown each late write. */
  private readonly late: BoundedMap<{ readonly takers: Set<string>; readonly bytes: number }>
  private bytes = 0
  private age = 0

  /** @param writeMsMax No write is acknowledged later than this after it has begun. */
  constructor(
    private readonly writeMsMax: number,
    private readonly bytesMax = BYTES_MAX,
  ) {
    this.reported = new BoundedMap({ weightMax: bytesMax, weigh: (bytes) => bytes })
    this.late = new BoundedMap({ weightMax: bytesMax, weigh: ({ bytes }) => bytes })
  }

  get isWaiting(): boolean {
    return this.pending.size > 0
  }

  get isSettled(): boolean {
    const [oldest] = this.pending.values()
    return oldest === undefined || oldest.age === this.age
  }

  checkpoint(): void {
    this.age += 1
  }

  add(
    { cell, replica, isLate }: ReplicaChange,
    replicas: Replicas,
    nowMs: number,
  ): readonly Change[] {
    const name = cell.toString('latin1')
    if (this.reported.has(name)) return []
    const bytes = name.length + ENTRY_BYTES
    const { takers = new Set<string>() } = this.pending.get(name) ?? this.late.take(name) ?? {}
    takers.add(replica)
    if (replicas.isMajority(takers)) {
      this.remove(name)
      if (takers.size < replicas.ids.length) this.reported.set(name, bytes)
      return [changeOf(name)]
    }
    if (isLate) {
      this.late.set(name, { takers, bytes })
      return replicas.counted === undefined ? [] : [changeOf(name)]
    }
    const kept = this.pending.has(name) || this.bytes < this.bytesMax ? name : ''
    const known = this.pending.get(kept)
    if (known === undefined) this.hold(kept, takers, nowMs)
    else Object.assign(known, { lastMs: nowMs, isReported: false })
    return []
  }

  complete(_untilMs: number, nowMs: number): readonly Change[] {
    const ready: Change[] = []
    for (const [name, write] of this.pending) {
      if (nowMs - write.cameMs < PROMPT_MS) break
      if (nowMs - write.lastMs > this.writeMsMax) this.remove(name)
      else if (write.isReported) continue
      write.isReported = true
      if (name === '') this.hasGap = true
      else ready.push(changeOf(name))
    }
    return ready
  }

  // The watchers' reads decide on versions, so the feed has nothing to look up.

  ask(): readonly KeyQuestion[] {
    return []
  }

  confirm(): readonly Change[] {
    return []
  }

  onFound(): readonly Change[] {
    return []
  }

  private hold(name: string, takers: Set<string>, cameMs: number): void {
    this.pending.set(name, { takers, cameMs, lastMs: cameMs, age: this.age, isReported: false })
    this.bytes += name.length + ENTRY_BYTES
  }

  private remove(name: string): void {
    if (this.pending.delete(name)) this.bytes -= name.length + ENTRY_BYTES
  }
}

function changeOf(name: string): Change {
  return { cell: Buffer.from(name, 'latin1'), isValueless: false }
}
