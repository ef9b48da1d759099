import {
  type CallToken,
  type CassioError,
  CELL_STAMP_AT,
  cellRecordBytes,
  cellSize,
  compareStamps,
  copyBytes,
  hasGivenStamp,
  invariant,
  isSerial,
  type KeyHash,
  type Moment,
  momentOf,
  type Offset,
  readUint32,
  STAMP_BYTES,
  type StampText,
  stampText,
  WriteMode,
} from '@cassiopeia/protocol'
import type { WriteSink } from '@cassiopeia/storage'
import { standsFor } from './heirs'

/** About a second of a busy replica's writes, which is longer than an attempt of a write lasts. */
const RECENT_CELLS_MAX = 65_536
const CELLS_PER_BUCKET = 8
/** A search of one key's past gives up after this many entries. */
const STEPS_MAX = 4_096
/** A `SerialRecord` begins with `changed` and `since`. The round's parent is stored after them. */
const RECORD_BYTES = STAMP_BYTES + STAMP_BYTES / 2
const ROUND_BYTES = RECORD_BYTES + STAMP_BYTES

/** An entry without `accepted`, `dominated` or `refused` may have been accepted. */
const Mark = Object.freeze({
  accepted: 1,
  dominated: 2,
  serial: 4,
  hasParent: 8,
  liftsPromise: 16,
  /** The cell's sender needs to know whether this replica has ever accepted the cell. */
  asks: 32,
  refused: 64,
})

/** A cell that a replica has accepted, or may have. */
export interface PastCell {
  readonly stamp: StampText
  readonly isCertain: boolean
  /** Set if a Paxos round has written the cell. See `SerialRecord` and `Step.parent`. */
  readonly round?: {
    readonly changed: StampText
    readonly since: Moment
    readonly parent?: StampText
  }
}

/** A replica's report on one key in a range of stamps. */
export interface KeyPast {
  readonly cells: readonly PastCell[]
  /** Whether the replica remembers the whole range. */
  readonly isRemembered: boolean
  /** Whether the replica will accept no further cell in the range. */
  readonly isClosed: boolean
}

/** A sink that can use the third answer of `RecentCells`. */
export interface ReplicaSink extends WriteSink {
  /** @param isDisputed A read or a Paxos round may have used the cell before `newest` came. */
  onWritten(token: CallToken, newest: Buffer | undefined, at: Offset, isDisputed?: boolean): void
  /** Called right after the cell is passed to the store, which a `CellGuard` may have delayed. */
  readonly onTaken?: (() => void) | undefined
}

/**
 * Remembers which cells this replica has *accepted*: stored while it had nothing newer. The store
 * keeps only a key's newest cell, but the fate of a write depends on the cells before it
 * (`write-core.ts`, `lineage.ts`). If the store reports a newer version, a plain write gets one of
 * three answers here:
 *
 * - Applied, if a read repair has brought the same cell earlier, or its heir (`heirs.ts`) has come.
 * - Dominated, if the replica never accepted the cell, and took part in no later Paxos round.
 * - Disputed otherwise, and whenever the replica does not remember.
 *
 * The entries form a ring in memory, and are chained by the hash of their key. Forgetting is always
 * safe, so nothing is written to disk. Adding an entry allocates nothing. Keys are told apart only
 * by their 52-bit hashes, which matters if two such keys are in conflict within the same second.
 */
export class RecentCells implements WriteSink {
  /** Cleared once the node has peers. Until then its writes need no history, and pass `forget`. */
  isPaused = false
  /** Entries are numbered from 1. The ring holds the last `capacity` of them. */
  private last = 0
  private readonly stamps: Buffer
  private readonly stampWords: DataView
  private readonly rounds: Buffer
  private readonly marks: Uint8Array
  private readonly hashes: Float64Array
  /** The number of the previous entry in the same bucket. */
  private readonly previous: Float64Array
  private readonly buckets: Float64Array
  private readonly mask: number
  /** The highest stamp of any cell that the replica has taken, and that is not in the ring. */
  private readonly forgotten = Buffer.alloc(STAMP_BYTES)
  private readonly forgottenWords = wordsOf(this.forgotten)
  /** The writes that the store has not answered, by the token that it was given. */
  private readonly sinks: (ReplicaSink | undefined)[] = []
  private readonly tokens: CallToken[] = []
  private readonly entries: number[] = []
  private readonly free: CallToken[] = []

  /** @param cellsMax Rounded up to a power of two. */
  constructor(cellsMax: number = RECENT_CELLS_MAX) {
    const capacity = 2 ** Math.ceil(Math.log2(Math.max(cellsMax, CELLS_PER_BUCKET)))
    this.mask = capacity - 1
    this.stamps = Buffer.alloc(capacity * STAMP_BYTES)
    this.stampWords = wordsOf(this.stamps)
    this.rounds = Buffer.alloc(capacity * ROUND_BYTES)
    this.marks = new Uint8Array(capacity)
    this.hashes = new Float64Array(capacity)
    this.previous = new Float64Array(capacity)
    this.buckets = new Float64Array(capacity / CELLS_PER_BUCKET)
  }

  /** Notes that the replica has taken a cell with this stamp, which is not in the ring. */
  forget(stamps: Buffer, at: Offset): void {
    if (compareStamps(stamps, at, this.forgotten, 0) <= 0) return
    copyBytes(stamps, at, at + STAMP_BYTES, this.forgotten, 0)
  }

  /** Adds a cell that is passed to the store next. */
  add(
    mode: WriteMode,
    cell: Buffer,
    at: Offset,
    hash: KeyHash,
    liftsPromise: boolean,
    parent: StampText | undefined,
  ): void {
    this.last += 1
    const index = this.last & this.mask
    this.replaceStamp(index * STAMP_BYTES, cell, at + CELL_STAMP_AT)
    const bucket = hash & (this.buckets.length - 1)
    this.hashes[index] = hash
    this.previous[index] = this.buckets[bucket]!
    this.buckets[bucket] = this.last
    let marks: number = liftsPromise ? Mark.liftsPromise : 0
    if (isSerial(cell, at)) {
      const recordAt = at + cellSize(cell, at) - cellRecordBytes(cell, at)
      const roundAt = index * ROUND_BYTES
      copyBytes(cell, recordAt, recordAt + RECORD_BYTES, this.rounds, roundAt)
      if (parent !== undefined)
        this.rounds.write(parent, roundAt + RECORD_BYTES, STAMP_BYTES, 'hex')
      marks |= Mark.serial | (parent === undefined ? 0 : Mark.hasParent)
    } else if (mode !== WriteMode.hint && !hasGivenStamp(cell, at)) marks |= Mark.asks
    this.marks[index] = marks
  }

  /** Forgets the ring's stamp at `ringAt`, and stores another. Words are faster than bytes. */
  private replaceStamp(ringAt: Offset, source: Buffer, at: Offset): void {
    const { stampWords, forgottenWords } = this
    let order = 0
    for (let i = 0; i < STAMP_BYTES; i += 4) {
      const word = stampWords.getUint32(ringAt + i)
      if (order === 0) order = word - forgottenWords.getUint32(i)
      if (order > 0) forgottenWords.setUint32(i, word)
      stampWords.setUint32(ringAt + i, readUint32(source, at + i))
    }
  }

  /**
   * Makes this object the sink of the cell that was added last. It passes the answer on to `sink`.
   * @returns the token for the store.
   */
  intercept(sink: ReplicaSink, token: CallToken): CallToken {
    const own = this.free.pop() ?? this.sinks.length
    this.sinks[own] = sink
    this.tokens[own] = token
    this.entries[own] = this.last
    return own
  }

  onWritten(own: CallToken, newest: Buffer | undefined, at: Offset): void {
    const entry = this.entries[own]!
    const token = this.tokens[own]!
    const sink = this.release(own)
    if (!this.holds(entry)) {
      sink.onWritten(token, newest, at, true)
      return
    }
    const index = entry & this.mask
    this.marks[index]! |= newest === undefined ? Mark.accepted : Mark.dominated
    const isAsked = newest !== undefined && (this.marks[index]! & Mark.asks) !== 0
    const past = isAsked ? this.pastOf(index) : undefined
    sink.onWritten(token, past === 'applied' ? undefined : newest, at, past !== 'dominated')
  }

  onWriteFailed(own: CallToken, error: CassioError): void {
    const token = this.tokens[own]!
    const entry = this.entries[own]!
    if (error.applied === 'none' && this.holds(entry))
      this.marks[entry & this.mask]! |= Mark.refused
    this.release(own).onWriteFailed(token, error)
  }

  /** Reports a key's cells with stamps from `from` to `to`, both included. */
  report(hash: KeyHash, from: Buffer, to: Buffer): KeyPast {
    const cells: PastCell[] = []
    let isClosed = false
    const latest = this.buckets[hash & (this.buckets.length - 1)]!
    const isRemembered = this.search(latest, hash, from, 0, (index, marks) => {
      const order = compareStamps(this.stamps, index * STAMP_BYTES, to, 0)
      isClosed ||= order >= 0 && (marks & (Mark.accepted | Mark.dominated)) !== 0
      if (order <= 0 && (marks & Mark.dominated) === 0) cells.push(this.describe(index, marks))
    })
    return { cells, isRemembered, isClosed }
  }

  /** Chooses the answer for an entry that the store has reported as dominated. */
  private pastOf(own: number): 'applied' | 'dominated' | 'disputed' {
    const { stamps } = this
    let isApplied = false
    let isDisputed = false
    const visit = (index: number, marks: number) => {
      const isSame =
        (marks & Mark.serial) === 0 &&
        standsFor(stamps, index * STAMP_BYTES, stamps, own * STAMP_BYTES)
      if (!isSame) isDisputed ||= (marks & (Mark.serial | Mark.liftsPromise)) !== 0
      else if ((marks & Mark.accepted) !== 0) isApplied = true
      else isDisputed ||= (marks & Mark.dominated) === 0
    }
    const isRemembered = this.search(
      this.previous[own]!,
      this.hashes[own]!,
      stamps,
      own * STAMP_BYTES,
      visit,
    )
    if (isApplied) return 'applied'
    return isDisputed || !isRemembered ? 'disputed' : 'dominated'
  }

  /**
   * Visits a key's entries whose stamps are at least `from[at]`, from `latest` backwards.
   * @returns false if the replica may have taken further such cells.
   */
  private search(
    latest: number,
    hash: KeyHash,
    from: Buffer,
    at: Offset,
    visit: (index: number, marks: number) => void,
  ): boolean {
    let entry = latest
    for (let steps = 0; this.holds(entry); steps += 1) {
      if (steps === STEPS_MAX) return false
      const index = entry & this.mask
      entry = this.previous[index]!
      const marks = this.marks[index]!
      if (this.hashes[index] !== hash || (marks & Mark.refused) !== 0) continue
      if (compareStamps(this.stamps, index * STAMP_BYTES, from, at) >= 0) visit(index, marks)
      // An accepted cell was newer than all that had arrived before it.
      else if ((marks & Mark.accepted) !== 0) return true
    }
    return compareStamps(this.forgotten, 0, from, at) < 0
  }

  private describe(index: number, marks: number): PastCell {
    const stamp = stampText(this.stamps, index * STAMP_BYTES)
    const isCertain = (marks & Mark.accepted) !== 0
    if ((marks & Mark.serial) === 0) return { stamp, isCertain }
    const field = (offset: Offset) => stampText(this.rounds, index * ROUND_BYTES + offset)
    const parent = (marks & Mark.hasParent) !== 0 && { parent: field(RECORD_BYTES) }
    const round = { changed: field(0), since: momentOf(field(STAMP_BYTES)), ...parent }
    return { stamp, isCertain, round }
  }

  private holds(entry: number): boolean {
    return entry > 0 && this.last - entry <= this.mask
  }

  private release(own: CallToken): ReplicaSink {
    const sink = this.sinks[own]
    invariant(sink !== undefined, 'the store answers a write once')
    this.sinks[own] = undefined
    this.free.push(own)
    return sink
  }
}

function wordsOf(bytes: Buffer): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
}
