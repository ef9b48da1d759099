/** Runs `work` with a signal that fires when one of `signals` does. */
export async function withAny<Result>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  // `AbortSignal.any` would leak the combined signal while its sources live, maybe for years.
  const any = new AbortController()
  const abort = (): void => any.abort(signals.find((signal) => signal?.aborted)?.reason)
  for (const signal of signals) signal?.addEventListener('abort', abort)
  if (signals.some((signal) => signal?.aborted)) abort()
  try {
    return await work(any.signal)
  } finally {
    for (const signal of signals) signal?.removeEventListener('abort', abort)
  }
}
