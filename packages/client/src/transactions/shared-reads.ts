import type { ConcurrencyLimit } from '@cassiopeia/env'
import { type Timers, within } from '@cassiopeia/env'
import { invariant, KeyMap } from '@cassiopeia/protocol'
import type { FoundKey } from './draft'

/**
 * @param endMs When the last caller stops waiting for the answer, by the monotonic clock.
 * @throws CassioError.
 */
export type ReadKey = (key: Buffer, endMs: number) => Promise<FoundKey>

interface PendingRead {
  endMs: number
  readonly answer: Promise<FoundKey>
}

/** A read waits at most this long for the previous read of its key, so more callers can join. */
const GATHERING_MS_MAX = 10

/**
 * Reads keys for transactions. Transactions that ask for the same key share one request, but only
 * if it is sent after they asked: an earlier request might miss a write that was acknowledged in
 * between.
 */
export class SharedReads {
  /** Reads that have not been sent yet, by name: the key's bytes as latin1. */
  private readonly unsent = new KeyMap<PendingRead>()
  private readonly sent = new KeyMap<Promise<unknown>>()

  constructor(
    private readonly read: ReadKey,
    private readonly window: ConcurrencyLimit,
    private readonly timers: Timers,
  ) {}

  find(key: Buffer, name: string, endMs: number): Promise<FoundKey> {
    const unsent = this.unsent.get(name)
    if (unsent !== undefined) {
      unsent.endMs = Math.max(unsent.endMs, endMs)
      return unsent.answer
    }
    const next: PendingRead = {
      endMs,
      answer: Promise.resolve().then(() => this.send(key, name, next)),
    }
    this.unsent.set(name, next)
    return next.answer
  }

  private async send(key: Buffer, name: string, unsent: PendingRead): Promise<FoundKey> {
    const before = this.sent.get(name)
    if (before !== undefined) await within(this.timers, GATHERING_MS_MAX, before).catch(() => {})
    return this.window.run(() => {
      invariant(this.unsent.get(name) === unsent, 'a key has one read that is not sent yet')
      this.unsent.delete(name)
      const answer = this.read(key, unsent.endMs)
      this.sent.set(name, answer)
      const forget = () => {
        if (this.sent.get(name) === answer) this.sent.delete(name)
      }
      answer.then(forget, forget)
      return answer
    })
  }
}
