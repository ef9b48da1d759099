export interface SizedCall {
  /** The bytes that the call sends or expects back; 0 for calls that never wait. Set by `enter`. */
  weight: number
}

/** How much the newest answer counts in the moving average of answer sizes. */
const SIZE_WEIGHT = 1 / 8
/** The assumed answer size before the first answer. Large, so that few reads are sent at first. */
const FIRST_ANSWER_BYTES = 1024 * 1024

/**
 * Bounds the bytes of the calls in flight, because a node refuses what it cannot store or send.
 * Further calls wait here in the order of their arrival. A call that is alone always fits. Pure.
 */
export class ByteWindow<Call extends SizedCall> {
  private bytes = 0
  private answerBytes = FIRST_ANSWER_BYTES
  private hasAnswer = false
  private readonly waiting = new Set<Call>()
  /** The waiting calls that enter before the others. */
  private readonly preferred = new Set<Call>()
  private isAdmitting = false

  /**
   * @param onAdmitted Called with a call that had to wait and has now entered.
   * @param isRead A read that had to wait is weighed again, by the answers that came meanwhile.
   */
  constructor(
    private readonly bytesMax: number,
    private readonly onAdmitted: (call: Call) => void,
    private readonly isRead?: (call: Call) => boolean,
  ) {}

  /** Whether a further call would have to wait. */
  get isFull(): boolean {
    return this.bytes >= this.bytesMax || this.waiting.size > 0
  }

  /** How many calls wait. */
  get backlog(): number {
    return this.waiting.size
  }

  /** The call that has waited longest. */
  get first(): Call | undefined {
    return this.waiting.values().next().value
  }

  /** The expected size of the answer to a read. */
  get usualAnswerBytes(): number {
    return this.answerBytes
  }

  observeAnswer(bytes: number): void {
    // The average is kept as a whole number, which is faster. Rounding up keeps it above 0.
    const share = this.hasAnswer ? SIZE_WEIGHT : 1
    if (bytes !== this.answerBytes) {
      this.answerBytes = Math.ceil(this.answerBytes + share * (bytes - this.answerBytes))
    }
    this.hasAnswer = true
  }

  /** @returns false when the call has to wait for `onAdmitted`. */
  enter(call: Call, bytes: number): boolean {
    call.weight = bytes
    if (bytes > 0 && (this.waiting.size > 0 || !this.fits(bytes))) {
      this.waiting.add(call)
      return false
    }
    this.bytes += bytes
    return true
  }

  /** Lets a waiting call overtake those that are not preferred. */
  prefer(call: Call): void {
    this.preferred.add(call)
  }

  /** Admits the call that has waited longest, although it does not fit. */
  admitFirst(): void {
    const { first } = this
    if (first !== undefined) this.take(first)
  }

  /** Ends a call, whether it had entered or was still waiting. */
  leave(call: Call): void {
    if (this.waiting.size === 0) {
      this.bytes -= call.weight
      call.weight = 0
      return
    }
    if (!this.dequeue(call)) this.bytes -= call.weight
    call.weight = 0
    if (!this.isAdmitting) this.admit()
  }

  private admit(): void {
    // An admitted call may end immediately and call `leave`, which must not re-enter this loop.
    this.isAdmitting = true
    try {
      if (this.preferred.size > 0) this.admitFrom(this.preferred)
      this.admitFrom(this.waiting)
    } finally {
      this.isAdmitting = false
    }
  }

  private admitFrom(queue: ReadonlySet<Call>): void {
    for (const next of queue) {
      if (this.isRead?.(next)) next.weight = this.answerBytes
      if (!this.fits(next.weight)) break
      this.take(next)
    }
  }

  private take(call: Call): void {
    this.dequeue(call)
    this.bytes += call.weight
    this.onAdmitted(call)
  }

  /** @returns whether the call was waiting. */
  private dequeue(call: Call): boolean {
    if (this.preferred.size > 0) this.preferred.delete(call)
    return this.waiting.delete(call)
  }

  private fits(bytes: number): boolean {
    return this.bytes === 0 || this.bytes + bytes <= this.bytesMax
  }
}
