import { ask, askJson } from './ask'
import { type BrowsedPage, type KeyEntry, type KeyFilter, pathFor } from './browse'
import { readJsonLines } from './json-lines'
import { inKeyspace } from './keyspace'
import { Problem, problemOf } from './problem'

/** One request deletes at most this many keys, so that the user can stop soon. */
const BATCH_KEYS = 1_000

export interface Deletion {
  readonly deleted: number
  readonly isComplete: boolean
}

interface BatchLine {
  readonly error?: { readonly message: string; readonly code: string }
}

/**
 * Deletes all keys that match a filter, and yields the running count after each batch. `signal`
 * never aborts a batch, so the count is exact.
 */
export async function* deleteAll(
  filter: KeyFilter,
  signal: AbortSignal,
): AsyncGenerator<Deletion, void> {
  let deleted = 0
  let from: string | undefined = ''
  yield { deleted, isComplete: false }
  while (from !== undefined) {
    const sizes = [`limit=${BATCH_KEYS}`, `read=${BATCH_KEYS}`]
    const more = ['order=partition', 'keys-only', `from=${from}`, ...sizes]
    const page: BrowsedPage = await askJson(pathFor('/v1/browse', filter, more), { signal })
    const results = await deleteBatch(filter.keyspace, page.entries as readonly KeyEntry[])
    const errors = results.flatMap(({ error }) => error ?? [])
    deleted += results.length - errors.length
    from = page.cursor
    yield { deleted, isComplete: from === undefined && errors.length === 0 }
    if (errors[0] !== undefined) throw interrupted(errors[0])
  }
}

async function deleteBatch(
  keyspace: string,
  entries: readonly KeyEntry[],
): Promise<readonly BatchLine[]> {
  if (entries.length === 0) return []
  const body = entries.map(({ key }) => JSON.stringify({ do: 'delete', key })).join('\n')
  try {
    const path = inKeyspace(keyspace, '/v1/batch?timeout=10s')
    const response = await ask(path, { method: 'POST', body })
    return (await readJsonLines<BatchLine>(response, () => false)).lines
  } catch (error) {
    const problem = problemOf(error)
    throw problem.status === 0 ? interrupted(problem) : problem
  }
}

function interrupted({ message, code }: { message: string; code?: string | undefined }): Problem {
  return new Problem(0, message, 'Open this dialog again to count what is left.', code, true)
}
