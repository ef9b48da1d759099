/** Says whether Node.js's timers and clocks are simulated now. See `sim/hosted-program.ts`. */
export const ProgramScope = {
  /** The simulation whose event, or a promise job caused by that event, is running now. */
  current: undefined as object | undefined,
  /** Whether this process has real nodes or clients. Their callbacks must see the real time. */
  hasRealPorts: false,
}

/** Calls a function with the real timers and clocks, even from inside a simulation. */
export function withRealTime<Result>(call: () => Result): Result {
  const { current } = ProgramScope
  if (current === undefined) return call()
  ProgramScope.current = undefined
  try {
    return call()
  } finally {
    ProgramScope.current = current
  }
}
