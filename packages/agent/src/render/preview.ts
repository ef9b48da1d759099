import { CassioError } from '@cassiopeia/protocol'
import { makeDraft } from './drafts'
import type { QueryPorts } from './query'
import type { RendererOptions } from './renderer'
import { type Draft, isDraft } from './rollout'
import { Sources } from './sources'

/**
 * Renders a template once from complete data, and touches no file.
 * @throws CassioError CASSIO_INVALID for an error in the template; the error of a mirror; the
 *   reason of `signal`.
 */
export async function preview(
  options: Pick<RendererOptions, 'template' | 'host' | 'mirror'> & {
    readonly follow: readonly string[]
    readonly ports: QueryPorts
  },
  signal: AbortSignal,
): Promise<Draft> {
  let wake = () => {}
  const onSettled = () => wake()
  const sources = new Sources({ ...options, onChange() {}, onSettled })
  signal.addEventListener('abort', onSettled)
  try {
    for (;;) {
      signal.throwIfAborted()
      sources.begin()
      const draft = makeDraft(options.template, options.host, sources)
      if (isDraft(draft)) return draft
      if (draft.kind === 'template') throw new CassioError('CASSIO_INVALID', draft.message)
      if (draft.failure !== undefined) throw draft.failure
      await new Promise<void>((resolve) => {
        wake = resolve
      })
    }
  } finally {
    signal.removeEventListener('abort', onSettled)
    sources.close()
  }
}
