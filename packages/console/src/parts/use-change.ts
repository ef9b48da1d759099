import { useEffect, useState } from 'preact/hooks'
import type { KeyName } from '../api/key-name'
import { watchKeys } from '../api/watch'
import { useKeyspace } from './keyspace-choice'
import { useWatch } from './use-watch'

/** Limits how often a key that changes quickly is read again. */
const PAUSE_MS = 500

/**
 * Calls `reload` soon after the key has changed, but not too often.
 *
 * @param id Identifies the key. The watch starts again when `id` changes.
 * @param isBusy While true, for example during an edit, `reload` is not called.
 */
export function useChange(key: KeyName, id: string, isBusy: boolean, reload: () => void): void {
  const keyspace = useKeyspace()
  const [isStale, setStale] = useState(false)
  const markStale = () => setStale(true)
  // The key may have changed before the watch began, so `onOpen` counts as a change.
  const listener = { onOpen: markStale, onChange: markStale, onGap: markStale }
  useWatch((onEnd) => watchKeys({ key }, { ...listener, onEnd }, keyspace), [id])
  useEffect(() => {
    if (!isStale || isBusy) return
    const timer = setTimeout(() => {
      setStale(false)
      reload()
    }, PAUSE_MS)
    return () => clearTimeout(timer)
  }, [isStale, isBusy])
}
