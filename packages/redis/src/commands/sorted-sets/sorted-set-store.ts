import type { PageLimits, ScoredMember } from '@cassiopeia/collections'
import { storedSortedSet } from '@cassiopeia/collections'
import type { AtomicKeys } from '@cassiopeia/kv'
import { HEADER_KIND } from '@cassiopeia/protocol'
import type { StoreRequest } from '../common/storing-command'

/** A result from large sources is stored page by page if it fills more pages than this. */
const TRANSACTION_PAGES_MAX = 4

/** The whole result is computed for the first page, and the cursor carries it to later pages. */
interface Cursor {
  readonly members: readonly ScoredMember[]
  readonly from: number
}

/** Returns a request to store a sorted set. @param find Returns its members, sorted. */
export function storingScored(
  to: Buffer,
  sources: readonly Buffer[],
  find: (keys: AtomicKeys) => readonly ScoredMember[],
): StoreRequest<Cursor> {
  const open = (keys: AtomicKeys) => {
    let found: readonly ScoredMember[] | undefined
    const all = () => (found ??= find(keys))
    return {
      isLong: (page: PageLimits) => {
        const hasLarge = sources.some((key) => keys.find(key)?.kind === HEADER_KIND)
        return hasLarge && all().length > TRANSACTION_PAGES_MAX * page.count
      },
      value: () => smallValue(all()),
      page: (cursor: Cursor | undefined, limits: PageLimits) =>
        pageAt(cursor ?? { members: all(), from: 0 }, limits),
    }
  }
  return { to, sources, open }
}

/** Returns the page at the cursor. It ends with the member that reaches one of the limits. */
function pageAt({ members, from }: Cursor, limits: PageLimits) {
  const end = Math.min(members.length, from + limits.count)
  let to = from
  for (let bytes = 0; to < end && bytes < limits.bytes; to += 1) bytes += members[to]!.member.length
  const next = to < members.length ? { members, from: to } : undefined
  return { value: smallValue(members.slice(from, to)), next }
}

function smallValue(members: readonly ScoredMember[]): Buffer | undefined {
  return members.length === 0 ? undefined : storedSortedSet(members)
}
