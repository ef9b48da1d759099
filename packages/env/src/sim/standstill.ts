/** A simulation is at a standstill once it has not run for this much real time. */
const stillAfterMs = 2_000

// The real functions, saved before the simulator or a test's fake timers replace them.
const startTimer = setTimeout
const stopTimer = clearTimeout
const nextTurn = setImmediate

/**
 * The watches of stopped simulations. They are also notified on 'beforeExit', because an idle
 * process would exit before their timers fire.
 */
const resting = new Set<StandstillWatch>()

const notifyAll = (): void => {
  for (const watch of [...resting]) watch.notify()
  // A listener may resume work and wait again, so keep the process alive for another check.
  nextTurn(() => {})
}

/**
 * Calls its listeners when code waits for a simulation (a *world*) that is not running. Such a wait
 * would never end, and a process with nothing else to do would exit without a message.
 */
export class StandstillWatch {
  private readonly listeners = new Set<() => void>()
  private timer: ReturnType<typeof setTimeout> | undefined

  /** @returns a function that removes the listener. */
  add(listener: () => void): () => void {
    this.listeners.add(listener)
    return () => this.listeners.delete(listener)
  }

  /** Call this when the world stops, and when an event is added to a stopped world. */
  begin(): void {
    if (this.timer !== undefined || this.listeners.size === 0) return
    this.timer = startTimer(() => this.notify(), stillAfterMs)
    this.timer.unref()
    if (resting.size === 0) process.on('beforeExit', notifyAll)
    resting.add(this)
  }

  /** Call this when the world runs again. */
  end(): void {
    if (this.timer === undefined) return
    stopTimer(this.timer)
    this.timer = undefined
    resting.delete(this)
    if (resting.size === 0) process.off('beforeExit', notifyAll)
  }

  notify(): void {
    this.end()
    for (const listener of [...this.listeners]) listener()
  }
}
