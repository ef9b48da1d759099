import { ask } from './ask'
import type { Change } from './change'
import { escapeKey, type KeyName } from './key-name'
import { DEFAULT_KEYSPACE, inKeyspace } from './keyspace'
import { Problem, problemOf } from './problem'

export interface WatchListener {
  onOpen?(): void
  onChange(change: Change): void
  /** Called when changes may have been missed. */
  onGap(reason: string): void
  /** The connection was lost. The browser connects again, and continues where it was. */
  onBreak?(): void
  /** The watch has ended permanently. */
  onEnd?(problem: Problem): void
}

/** One key, or all keys with a prefix. */
export type Watched = { readonly key: KeyName } | { readonly prefix: string }

/** Reports each change. @returns a function that ends the watch. */
export function watchKeys(
  watched: Watched,
  listener: WatchListener,
  keyspace: string = DEFAULT_KEYSPACE,
): () => void {
  const query =
    'key' in watched
      ? `key=${escapeKey(watched.key)}`
      : `prefix=${encodeURIComponent(watched.prefix)}`
  const path = inKeyspace(keyspace, `/v1/watch?${query}`)
  const source = new EventSource(path)
  source.addEventListener('open', () => listener.onOpen?.())
  source.addEventListener('change', ({ data }) => listener.onChange(JSON.parse(data) as Change))
  source.addEventListener('gap', ({ data }) => {
    const { reason } = JSON.parse(data) as { readonly reason: string }
    listener.onGap(reason)
  })
  source.addEventListener('error', () => {
    if (source.readyState === EventSource.CLOSED) {
      void whyRefused(path).then((problem) => listener.onEnd?.(problem))
    } else listener.onBreak?.()
  })
  return () => source.close()
}

/**
 * An `EventSource` does not say why it was refused, so the same request is sent once more with
 * `fetch`.
 */
export async function whyRefused(path: string): Promise<Problem> {
  const aborter = new AbortController()
  try {
    await ask(path, { signal: aborter.signal })
    return new Problem(0, 'the watch was ended', 'Start it again.')
  } catch (error) {
    return problemOf(error)
  } finally {
    aborter.abort()
  }
}
