import { useEffect, useState } from 'preact/hooks'
import { askJson } from '../api/ask'
import { type Problem, problemOf } from '../api/problem'

export interface Poll<Answer> {
  readonly answer?: Answer
  /** Why there is no newer answer. */
  readonly problem?: Problem
}

/**
 * Sends the same request repeatedly while the page is visible, one at a time. It stops if the node
 * does not know the route, needs a login, or refuses the request.
 *
 * @param isOn Whether to send requests at all.
 */
export function usePoll<Answer>(path: string, everyMs: number, isOn: boolean): Poll<Answer> {
  const [poll, setPoll] = useState<Poll<Answer>>({})
  useEffect(() => {
    if (!isOn) return
    const aborter = new AbortController()
    void pollLoop<Answer>(path, everyMs, aborter.signal, (result) => {
      // The last answer stays on the page while the node does not respond.
      setPoll((last) => ({ ...('problem' in result ? last : {}), ...result }))
    })
    return () => aborter.abort()
  }, [path, everyMs, isOn])
  return poll
}

async function pollLoop<Answer>(
  path: string,
  everyMs: number,
  signal: AbortSignal,
  onResult: (result: { answer: Answer } | { problem: Problem }) => void,
): Promise<void> {
  while (!signal.aborted) {
    await untilVisible(signal)
    try {
      const answer = await askJson<Answer>(path, { signal, isRepeated: true })
      if (!signal.aborted) onResult({ answer })
    } catch (error) {
      if (signal.aborted) return
      const problem = problemOf(error)
      onResult({ problem })
      if ([401, 403, 404].includes(problem.status)) return
    }
    await pause(everyMs, signal)
  }
}

function untilVisible(signal: AbortSignal): Promise<void> {
  if (document.visibilityState === 'visible') return Promise.resolve()
  return new Promise((resolve) => {
    document.addEventListener('visibilitychange', () => resolve(), { once: true, signal })
    signal.addEventListener('abort', () => resolve(), { once: true })
  })
}

function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms)
    signal.addEventListener('abort', () => {
      clearTimeout(timer)
      resolve()
    })
  })
}
