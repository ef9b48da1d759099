import { addToUsage, EMPTY_USAGE, type Usage, type UsagePage } from '../usage-sums'
import { askJson } from './ask'
import { type KeyFilter, pathFor, READ_MAX } from './browse'
import { escapeKey } from './key-name'

/** Reads all keys of a filter, and yields their sums after each request. */
export async function* measure(
  filter: KeyFilter,
  separators: string,
  signal: AbortSignal,
): AsyncGenerator<Usage, void> {
  let usage = EMPTY_USAGE
  let from: string | undefined = ''
  yield usage
  while (from !== undefined) {
    const more = [`from=${from}`, `read=${READ_MAX}`, `separators=${escapeKey(separators)}`]
    const page: UsagePage = await askJson(pathFor('/v1/usage', filter, more), { signal })
    usage = addToUsage(usage, page)
    from = page.cursor
    yield usage
  }
}
