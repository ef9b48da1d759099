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
  tableNumber: number,
  request: ViewRequest,
): Promise<ViewAnswer | null> {
  const { index: wholeId, kept } = request
  const index = lookUp.index(kept ?? wholeId) ?? lookUp.index(wholeId)
  if (index !== undefined) return firstPostings(lookUp, index, request)
  if (kept !== undefined) return null
  // A coordinator of 0.6.0 names only the key of its view, and applies the `WHERE` itself. So it
  // gets the postings of all selective views with that key.
  const schema = lookUp.parts.schema()
  const table = schema.tableByNumber(tableNumber)
  const views = table === undefined ? [] : keptIndexes(table, schema)
  const answers: ViewAnswer[] = []
  for (const { id } of views.filter((each) => (each.wholeId ?? each.id) === wholeId)) {
    const selective = lookUp.index(id)
    const answer = selective && (await firstPostings(lookUp, selective, request))
    if (!answer) return null
    answers.push(answer)
  }
  return answers.length === 0 ? null : united(answers, request)
}

/** The result ends with the shortest incomplete answer, so that it has no gaps. */
function united(answers: readonly ViewAnswer[], { isReverse }: ViewRequest): ViewAnswer {
  const byKey = new Map(answers.flatMap(({ postings }) => postings).map((it) => [it.join(''), it]))
  const keys = [...byKey.keys()].sort()
  if (isReverse) keys.reverse()
  const ends = answers.flatMap((it) => (it.isComplete ? [] : [it.postings.at(-1)!.join('')]))
  const count = keys.findIndex((key) => ends.includes(key)) + 1 || keys.length
  return {
    postings: keys.slice(0, count).map((key) => byKey.get(key)!),
    isComplete: ends.length === 0,
  }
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
