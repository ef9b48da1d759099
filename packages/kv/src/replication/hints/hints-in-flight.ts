import { cellSize, totalLength } from '@cassiopeia/protocol'
import type { HintBatch } from './hint-file-reader'
import { HINT_HEADER_BYTES } from './hint-format'

/** The state of a hint that is being replayed. A `settled` hint need not be sent again. */
export const HintState = Object.freeze({ waiting: 0, sent: 1, settled: 2 })
export type HintState = (typeof HintState)[keyof typeof HintState]

export interface HintSender {
  onAnswer(hint: PendingHint, outcome: number): void
}

/** A hint that was sent to its member, or is about to be. */
export class PendingHint {
  state: HintState = HintState.waiting
  token = -1
  sentMs = 0

  /** @param at Where the hint begins in the batch's buffer. */
  constructor(
    readonly sender: HintSender,
    readonly batch: HintBatch,
    readonly index: number,
    private readonly at: number,
    readonly rest: readonly Buffer[],
  ) {}

  get partition(): number {
    return this.batch.buffer.readUInt32BE(this.at)
  }

  get cellAt(): number {
    return this.at + HINT_HEADER_BYTES
  }

  get bytes(): number {
    return cellSize(this.batch.buffer, this.cellAt) + totalLength(this.rest)
  }

  get cells(): number {
    return 1 + this.rest.length
  }
}

const TOKENS = 2 ** 31

/**
 * The hints in flight to all members, by the token that their answer will carry. A token is reused
 * only after all other tokens have been used, so that a late answer cannot match another hint.
 */
export class HintsInFlight {
  private readonly byToken = new Map<number, PendingHint>()
  private last = 0

  /** Gives the hint a new token, and records the hint as in flight. */
  give(hint: PendingHint): void {
    do this.last = (this.last + 1) % TOKENS
    while (this.byToken.has(this.last))
    hint.token = this.last
    this.byToken.set(hint.token, hint)
  }

  /** Removes and returns the hint that was sent with this token. */
  take(token: number): PendingHint | undefined {
    const hint = this.byToken.get(token)
    if (hint !== undefined) this.forget(hint)
    return hint
  }

  forget(hint: PendingHint): void {
    this.byToken.delete(hint.token)
    hint.token = -1
  }
}
