/**
 * Ends calls when their AbortSignal fires. Many calls may share a signal, and Node.js warns if a
 * signal has more than ten listeners. So each signal gets a single listener, which stays while
 * there are calls for it.
 */
export class AbortListeners<Call> {
  private readonly calls = new Map<AbortSignal, Set<Call>>()

  /**
   * @param onAbort Called for each call whose signal fires, in the order in which they were added.
   */
  constructor(private readonly onAbort: (call: Call) => void) {}

  /** @param signal A signal that has not fired yet. */
  add(signal: AbortSignal, call: Call): void {
    const calls = this.calls.get(signal)
    if (calls !== undefined) {
      calls.add(call)
      return
    }
    this.calls.set(signal, new Set([call]))
    signal.addEventListener('abort', this)
  }

  remove(signal: AbortSignal, call: Call): void {
    const calls = this.calls.get(signal)
    if (calls?.delete(call) !== true || calls.size > 0) return
    this.calls.delete(signal)
    signal.removeEventListener('abort', this)
  }

  /** Called by the signal. */
  handleEvent(event: Event): void {
    const calls = this.calls.get(event.target as AbortSignal)
    if (calls !== undefined) for (const call of [...calls]) this.onAbort(call)
  }
}
