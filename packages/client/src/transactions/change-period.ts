import { nextTurn, type Timers } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

/** Decides whether a transaction's function may still change keys. No change is dropped silently. */
export class ChangePeriod {
  /** The calls of `get` that have not returned yet. */
  private readonly gets = new Set<Promise<unknown>>()
  /**
   * - 'running' until the function returns;
   * - 'finishing' while reads that the function has not awaited are pending;
   * - 'sealed' once the changes may be committed;
   * - 'failed' if the caller gets an error, so that further changes need not cause another.
   */
  private phase: 'running' | 'finishing' | 'sealed' | 'failed' = 'running'

  /** Waits for a read, which counts as pending meanwhile. */
  async track<Value>(get: Promise<Value>): Promise<Value> {
    this.gets.add(get)
    try {
      return await get
    } finally {
      this.gets.delete(get)
    }
  }

  /**
   * Whether a change is part of the transaction. If not, the transaction fails.
   * @throws CassioError CASSIO_INVALID if the transaction may already be committed.
   */
  admitsChange(): boolean {
    if (this.phase === 'sealed') throw lateChangeError('this change is not part of it')
    if (this.phase !== 'running') this.discard()
    return this.phase === 'running'
  }

  /**
   * Ends the changes when the function has returned. Code that awaits a pending read, as in
   * `forEach(async …)`, runs first. If it changes a key, none of the changes may be committed.
   * @returns a promise only if reads are pending. It rejects after such a change.
   */
  seal(timers: Timers): Promise<void> | undefined {
    this.phase = this.gets.size > 0 ? 'finishing' : 'sealed'
    return this.phase === 'sealed' ? undefined : this.finishReads(timers)
  }

  discard(): void {
    this.phase = 'failed'
  }

  private async finishReads(timers: Timers): Promise<void> {
    while (this.gets.size > 0) {
      await Promise.all(this.gets)
      await nextTurn(timers)
    }
    if (this.phase === 'failed') throw lateChangeError('nothing was changed')
    this.phase = 'sealed'
  }
}

function lateChangeError(outcome: string): CassioError {
  const message = `a key was changed after the transaction's function had returned; ${outcome}`
  const advice = 'Await all work inside the function: use for…of or Promise.all, not forEach.'
  return new CassioError('CASSIO_INVALID', message, { advice })
}
