import { useCallback, useEffect, useState } from 'preact/hooks'
import { type Problem, problemOf } from '../api/problem'

export interface Answered<Answer> {
  readonly answer?: Answer | undefined
  readonly problem?: Problem
  readonly isPending: boolean
  /** Sends the request once more. */
  readonly again: () => void
}

/**
 * Sends a request whenever `inputs` change, and aborts the previous request.
 *
 * @param request Undefined if there is nothing to ask.
 */
export function useAnswer<Answer>(
  request: ((signal: AbortSignal) => Promise<Answer>) | undefined,
  inputs: readonly unknown[],
): Answered<Answer> {
  const [state, setState] = useState<Omit<Answered<Answer>, 'again'>>({ isPending: true })
  const [reload, setReload] = useState(0)
  // `request` is a new function on each render, so the effect depends on `inputs` instead.
  useEffect(() => {
    if (request === undefined) {
      setState({ isPending: false })
      return
    }
    const aborter = new AbortController()
    setState((last) => ({ ...last, isPending: true }))
    request(aborter.signal).then(
      (answer) => {
        if (!aborter.signal.aborted) setState({ answer, isPending: false })
      },
      (error: unknown) => {
        if (aborter.signal.aborted) return
        const problem = problemOf(error)
        setState({ problem, isPending: false })
      },
    )
    return () => aborter.abort()
  }, [...inputs, reload])
  const again = useCallback(() => setReload((last) => last + 1), [])
  return { ...state, again }
}
