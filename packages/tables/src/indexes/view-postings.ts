import {
  keptIndexes,
  type Table,
  type ViewAnswer,
  type ViewPosting,
  type ViewRequest,
  WILDCARD,
} from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { afterPrefix, CassioError } from '@cassiopeia/protocol'
import type { IndexParts } from './index-parts'
import type { LookUp } from './look-up'
import type { StoredIndex } from './stored-index'
import { rowOfPosting, termOfPosting, type Visitor } from './walk'

/** An answer ends at this size. A coordinator holds one of each replica, for up to 16 partitions. */
const ANSWER_BYTES_MAX = 64 * 1024
/** A read waits for a view's build for this share of its time, and asks again after these pauses. */
const WAIT_SHARE = 3 / 4
const FIRST_PAUSE_MS = 5
const PAUSE_MS_MAX = 200

/** Answers the reader of a materialized view. @returns null if the view is not built. */
export async function findViewPostings(
  lookUp: LookUp,
  request: ViewRequest,
): Promise<ViewAnswer | null> {
  const index = lookUp.index(request.kept) ?? lookUp.index(request.index)
  return index === undefined ? null : firstPostings(lookUp, index, request)
}

async function firstPostings(
  lookUp: LookUp,
  index: StoredIndex,
  { spans, isReverse: reverse, count }: ViewRequest,
): Promise<ViewAnswer | null> {
  const postings: ViewPosting[] = []
  let bytes = 0
  const hasSpace = () => postings.length < count && bytes < ANSWER_BYTES_MAX
  const visit: Visitor = (cells, at) => {
    const [term, row] = [termOfPosting(cells, at), rowOfPosting(cells, at)]
    postings.push([term, row])
    bytes += term.length + row.length
    return hasSpace()
  }
  if (index.hasWildcards) {
    // A key has a field that `ALTER TYPE` has added. Only the next definition can place its row.
    const lower = index.keyOf(WILDCARD)
    await lookUp.walk(index, [{ lower, upper: afterPrefix(lower), visit }], count)
    if (postings.length > 0) return null
  }
  const keyOf = (bound: string) => index.keyOf(Buffer.from(bound, 'latin1'))
  for (const [lower, upper] of spans) {
    await lookUp.walk(index, [{ lower: keyOf(lower), upper: keyOf(upper), reverse, visit }], count)
    if (!hasSpace()) break
  }
  return { postings, isComplete: hasSpace() }
}

/**
 * Repeats a request until enough replicas have built a view, since no scan can replace a view.
 * @throws CassioError CASSIO_STALE_MAP if the view was dropped, or has another definition by now.
 */
export async function whenBuilt<Answers>(
  { node, ports, schema }: IndexParts,
  view: { readonly table: Table; readonly id: string; readonly deadlineMs: number },
  ask: () => Promise<Answers | undefined>,
): Promise<Answers | undefined> {
  const untilMs = node.nowMs() + WAIT_SHARE * (view.deadlineMs - node.nowMs())
  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
    const answers = await ask()
    if (answers !== undefined) return answers
    const table = schema().tableByNumber(view.table.number)
    if (table === undefined || !keptIndexes(table, schema()).some(({ id }) => id === view.id)) {
      throw new CassioError('CASSIO_STALE_MAP', 'the view was changed while it was read')
    }
    if (node.isStopping || node.transport.time.refresh() + pauseMs >= untilMs) return undefined
    await sleep(ports.timers, pauseMs)
  }
}
