import { useContext, useEffect, useState } from 'preact/hooks'
import type { Problem } from '../api/problem'
import { IsLoggedIn } from './logged-in'

const RETRY_MS = 3_000

/**
 * Keeps a watch open while the page is visible and the user is logged in. Hidden tabs close theirs,
 * because all tabs share six connections to a node.
 *
 * @param start Starts the watch, and returns a function that stops it. It calls `onEnd` when the
 * browser has given up, as after a proxy's 502. Unless the node refuses it, the watch starts again.
 */
export function useWatch(
  start: (onEnd: (problem: Problem) => void) => () => void,
  inputs: readonly unknown[],
): void {
  const isLoggedIn = useContext(IsLoggedIn)
  const [reload, setReload] = useState(0)
  const again = () => setReload((last) => last + 1)
  useEffect(() => {
    document.addEventListener('visibilitychange', again)
    return () => document.removeEventListener('visibilitychange', again)
  }, [])
  useEffect(() => {
    if (!isLoggedIn || document.visibilityState !== 'visible') return
    return start(({ status }) => {
      if (status === 0 || status === 429 || status >= 500) setTimeout(again, RETRY_MS)
    })
  }, [...inputs, isLoggedIn, reload])
}
