import { HEADER_KIND } from '@cassiopeia/protocol'
import type { AtomicKeys } from '../../../services/keys/transaction-keys'
import type { ScoredMember } from '../data-types/scored-items'
import { storedSortedSet } from '../data-types/stored-form'
import type { StoreRequest } from './storing-command'

/** A transaction stores at most this many members of large sources. More are stored in pages. */
const AT_ONCE_MAX = 4_096
/** A page ends with the member that reaches one of these. */
const PAGE_MEMBERS = 1_024
const PAGE_BYTES = 512 * 1024

/** The whole result is found for the first page, so the cursor carries it. */
interface Cursor {
  readonly members: readonly ScoredMember[]
  readonly from: number
}

/** @param find Returns the members to store, sorted. */
export function storingScored(
  to: Buffer,
  sources: readonly Buffer[],
  find: (keys: AtomicKeys) => readonly ScoredMember[],
): StoreRequest<Cursor> {
  const open = (keys: AtomicKeys) => {
    let found: readonly ScoredMember[] | undefined
    const all = () => (found ??= find(keys))
    return {
      get isLong() {
        const hasLarge = sources.some((key) => keys.find(key)?.kind === HEADER_KIND)
        return hasLarge && all().length > AT_ONCE_MAX
      },
      value: () => smallValue(all()),
      page: (cursor: Cursor | undefined) => pageAt(cursor ?? { members: all(), from: 0 }),
    }
  }
  return { to, sources, open }
}

function pageAt({ members, from }: Cursor) {
  const end = Math.min(members.length, from + PAGE_MEMBERS)
  let to = from
  for (let bytes = 0; to < end && bytes < PAGE_BYTES; to += 1) bytes += members[to]!.member.length
  const next = to < members.length ? { members, from: to } : undefined
  return { value: smallValue(members.slice(from, to)), next }
}

function smallValue(members: readonly ScoredMember[]): Buffer | undefined {
  return members.length === 0 ? undefined : storedSortedSet(members)
}
