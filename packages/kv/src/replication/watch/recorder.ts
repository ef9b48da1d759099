import {
  CellPacker,
  type ChangesAnswer,
  type ChangesCursor,
  cellSize,
  invariant,
} from '@cassiopeia/protocol'
import { isSameJournal } from './cursor'

/**
 * An answer to a poll takes no more changes once it has this size. So the polling node can rely on
 * a smaller answer being complete, whichever release the answering node runs.
 */
export const ANSWER_BYTES_MAX = 1024 * 1024
const NO_BYTES = Buffer.alloc(0)

export interface RecordedChange {
  /** A copy of the written cell. */
  readonly cell: Buffer
  /** Flags of `ChangeMark`. */
  readonly marks: number
  /** Ballot and parent stamp (`ROUND_BYTES`), if the change has the mark `atomic`. */
  readonly round?: Buffer | undefined
}

/** The journal of one *filter* (a watched key or prefixes): its latest changes, in order. Pure. */
export class Recorder {
  /** When a node last asked for the changes, by the monotonic clock. */
  askedMs: number
  isClosed = false
  private changes: RecordedChange[] = []
  /** Entries before this index have been dropped. */
  private head = 0
  /** The sequence number, as used in cursors, of the first entry in `changes`. */
  private firstNumber = 0
  private waiting: (() => void)[] = []

  /**
   * @param name The journal's name, which is unique on this node, even after a restart.
   * @param prefixes The prefixes of its filter, if any.
   */
  constructor(
    private readonly name: string,
    nowMs: number,
    readonly prefixes: readonly Buffer[] = [],
  ) {
    this.askedMs = nowMs
  }

  /** The cursor for changes from now on. */
  get end(): ChangesCursor {
    return { journal: this.name, number: this.firstNumber + this.changes.length }
  }

  add(change: RecordedChange): void {
    this.changes.push(change)
    const { waiting } = this
    this.waiting = []
    for (const wake of waiting) wake()
  }

  /** Drops the oldest change. @returns its size in bytes. */
  forgetOldest(): number {
    invariant(this.head < this.changes.length, 'only a recorded change is forgotten')
    const bytes = cellSize(this.changes[this.head]!.cell, 0)
    this.head += 1
    // Copying the remaining entries takes linear time, so it is done only when half are dropped.
    if (this.head * 2 > this.changes.length) {
      this.changes = this.changes.slice(this.head)
      this.firstNumber += this.head
      this.head = 0
    }
    return bytes
  }

  /** Whether a cursor belongs to this journal, and no change follows it. */
  endsAt({ journal, number }: ChangesCursor): boolean {
    return number === this.firstNumber + this.changes.length && isSameJournal(journal, this.name)
  }

  /** Returns the changes after a cursor. Without a cursor it returns only the journal's end. */
  answer(from: ChangesCursor | undefined): ChangesAnswer {
    if (from === undefined || this.endsAt(from)) {
      return { next: this.end, cells: NO_BYTES, marks: NO_BYTES }
    }
    const isOwn = isSameJournal(from.journal, this.name)
    const oldest = this.firstNumber + this.head
    const { end } = this
    const isCutOff = !isOwn || from.number < oldest || from.number > end.number
    // If some changes are lost, the others are returned nevertheless.
    let at = (isCutOff ? oldest : from.number) - this.firstNumber
    invariant(at >= this.head && at <= this.changes.length, 'an answer has only recorded changes')
    const packer = new CellPacker()
    const marks: number[] = []
    const rounds: Buffer[] = []
    for (; at < this.changes.length && packer.bytes < ANSWER_BYTES_MAX; at += 1) {
      const change = this.changes[at]!
      packer.add(change.cell, 0, false)
      marks.push(change.marks)
      if (change.round !== undefined) rounds.push(change.round)
    }
    const next = { journal: this.name, number: this.firstNumber + at }
    const cells = packer.finish()
    const answer = { next, cells, marks: Buffer.from(marks), rounds: Buffer.concat(rounds) }
    return isCutOff ? { ...answer, isCutOff } : answer
  }

  /** Calls `wake` once, at the next change. @returns a function that cancels this. */
  onNextChange(wake: () => void): () => void {
    this.waiting.push(wake)
    return () => {
      this.waiting = this.waiting.filter((each) => each !== wake)
    }
  }

  /** Wakes all callers that wait, because nothing more will be recorded. */
  close(): void {
    this.isClosed = true
    for (const wake of this.waiting) wake()
    this.waiting = []
  }
}
