/**
 * Returns a function that runs `work`, one run at a time. Callers that arrive during a run share
 * the next one, so each waits for a run that has begun after its call.
 * @param work Must never reject.
 */
export function shareRuns(work: () => Promise<void>): () => Promise<void> {
  let running: Promise<void> | undefined
  let next: Promise<void> | undefined
  const run = (): Promise<void> => {
    if (running === undefined) {
      running = work().finally(() => {
        running = undefined
      })
      return running
    }
    next ??= running.then(() => {
      next = undefined
      return run()
    })
    return next
  }
  return run
}
