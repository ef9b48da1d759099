import type { CallQueue, Entry, Mode } from './call-queue'

/** A place in a key's queue that is reserved for requests which do not exist yet. */
abstract class Place implements Entry {
  abstract mode: Mode
  isDone = false
  queue: CallQueue | undefined
  gateMs = 0

  constructor(readonly number: number) {}
}

/** The place of updates, which need a read and a write with no other write between. */
export class Hold extends Place {
  mode: Mode = 'write'
  /** Whether further updates may share this place: its updates have not begun. */
  isOpen = true
  grant!: () => void
  readonly granted = new Promise<void>((resolve) => {
    this.grant = resolve
  })

  constructor(
    number: number,
    readonly release: () => void,
  ) {
    super(number)
  }
}

/** Marks the requests of an update that has had its place and given it up. They do not wait. */
export const GIVEN_UP = new Hold(0, () => {})

/** Marks the reads of a transaction. They do not wait, since its claims have waited for them. */
export const CLAIMED = new Hold(0, () => {})

/** A transaction, as the queues of its keys see it. */
export interface Claimant {
  /** The transaction's position among the client's calls. */
  readonly number: number
  /** Since when its function runs or awaits something other than its reads; otherwise infinite. */
  readonly busySinceMs: number
}

/** The place of a transaction in the queue of a key that it has touched. */
export class Claim extends Place {
  /** 'observe' once the function has returned without changing the key. */
  mode: Mode = 'claim'
  /** Whether the earlier writes of the key have ended. */
  isReadable = false
  /** Whether the earlier reads have ended too. */
  isGranted = false
  /** Whether it was released because its function awaited something else. */
  hasLapsed = false
  private waiters: (() => void)[] = []

  constructor(readonly claimant: Claimant) {
    super(claimant.number)
  }

  /** Resolves when `isReadable` or `isGranted` has become true. */
  changed(): Promise<void> {
    return new Promise((resolve) => this.waiters.push(resolve))
  }

  async untilGranted(): Promise<void> {
    while (!this.isGranted) await this.changed()
  }

  allowReading(): void {
    this.isReadable = true
    if (this.waiters.length > 0) for (const resolve of this.waiters.splice(0)) resolve()
  }

  grant(): void {
    this.isGranted = true
    this.allowReading()
  }
}
