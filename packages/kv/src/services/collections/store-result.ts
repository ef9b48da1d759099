import type { CollectionPage } from '@cassiopeia/collections'
import { DEFAULT_EXPIRY } from '@cassiopeia/protocol'
import type { TransactionKeys } from '../keys/transaction-keys'
import {
  inAttempts,
  type Staging,
  type StagingCaller,
  type StagingParts,
  unapplied,
} from './staging'

/** A request to compute a collection from other keys, page by page, and store it in `to`. */
export interface ResultOrder<Cursor> {
  readonly to: Buffer
  /** All keys that the result depends on. */
  readonly sources: readonly Buffer[]
  /** Computes the page at `cursor`. No source has changed since the first page. */
  page(keys: TransactionKeys, cursor: Cursor | undefined): CollectionPage<Cursor>
  /** Stores a result that has at most one page. @returns its number of items. */
  store(keys: TransactionKeys, value: Buffer | undefined): number
}

/**
 * Writes a result page by page to a hidden key (`Staging`), with a time limit per page. A final
 * transaction commits the result if all sources are unchanged since the first page.
 *
 * @returns the number of items; undefined if a source has changed during every attempt.
 * @throws the errors of `order`; CassioError.
 */
export function storeInPages<Cursor>(
  parts: StagingParts,
  order: ResultOrder<Cursor>,
  caller: StagingCaller,
): Promise<number | undefined> {
  return inAttempts(parts, order.to, caller, (staging) => storeOnce(parts, order, caller, staging))
}

async function storeOnce<Cursor>(
  { keyService }: StagingParts,
  order: ResultOrder<Cursor>,
  { check }: StagingCaller,
  staging: Staging,
): Promise<number | undefined> {
  const { to, sources } = order
  const versionsIn = (keys: TransactionKeys) => sources.map((key) => keys.versionOf(key)).join()
  let versions: string | undefined
  let cursor: Cursor | undefined
  const readPage = (keys: TransactionKeys) => {
    const present = versionsIn(keys)
    return present === (versions ?? present) ? { ...order.page(keys, cursor), present } : undefined
  }
  let pages = 0
  const append = (value: Buffer) => staging.append(pages++, value).catch(unapplied)
  // Each page waits for the next, so that a one-page result is stored as a small collection.
  let last: Buffer | undefined
  do {
    check()
    const page = await keyService.transact(readPage, sources)
    if (page === undefined) return undefined
    if (page.value !== undefined && last !== undefined) await append(last)
    last = page.value ?? last
    versions = page.present
    cursor = page.next
  } while (cursor !== undefined)
  if (pages > 0) await append(last!)
  const commit = (keys: TransactionKeys): number | undefined => {
    if (versionsIn(keys) !== versions) return undefined
    if (pages === 0) return order.store(keys, last)
    staging.commit(keys, pages, DEFAULT_EXPIRY)
    return keys.find(to)!.open!().count
  }
  check()
  return keyService.transact(commit, [...sources, to, staging.hiddenKey])
}
