import { useCallback, useEffect, useRef, useState } from 'preact/hooks'
import { type Problem, problemOf } from '../api/problem'

export interface Steps<State> {
  /** The latest state. The previous run's state stays until the new run's first step ends. */
  readonly state?: State | undefined
  readonly problem?: Problem
  readonly isRunning: boolean
  /** Ends the run, and keeps its state. */
  readonly stop: () => void
  /** Runs the steps once more, from the beginning. */
  readonly again: () => void
}

/**
 * Runs long work that yields its state after each step. A change of `inputs` aborts the run and
 * starts a new one. When the user stops a run, a step that ignores the signal still completes.
 *
 * @param steps Undefined if there is nothing to do.
 */
export function useSteps<State>(
  steps: ((signal: AbortSignal) => AsyncIterable<State>) | undefined,
  inputs: readonly unknown[],
): Steps<State> {
  const [run, setRun] = useState<Omit<Steps<State>, 'stop' | 'again'>>({ isRunning: true })
  const [reload, setReload] = useState(0)
  const aborter = useRef<AbortController>(undefined)
  useEffect(() => {
    setRun(({ state }) => ({ state, isRunning: steps !== undefined }))
    if (steps === undefined) return
    const end = new AbortController()
    aborter.current = end
    let isReplaced = false
    const follow = async (): Promise<{ readonly problem?: Problem }> => {
      try {
        for await (const state of steps(end.signal)) {
          if (!isReplaced) setRun({ state, isRunning: true })
          if (end.signal.aborted) break
        }
        return {}
      } catch (error) {
        return end.signal.aborted && !(error as Problem).mayBeApplied
          ? {}
          : { problem: problemOf(error) }
      }
    }
    void follow().then((result) => {
      if (!isReplaced) setRun(({ state }) => ({ state, isRunning: false, ...result }))
    })
    return () => {
      isReplaced = true
      end.abort()
    }
  }, [...inputs, reload])
  const stop = useCallback(() => aborter.current?.abort(), [])
  const again = useCallback(() => setReload((last) => last + 1), [])
  return { ...run, stop, again }
}
