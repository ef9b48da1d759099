import type { Collection, CollectionForm, PageLimits, Steps } from '@cassiopeia/collections'
import { CassioError, ConsistencyLevel, HEADER_KIND } from '@cassiopeia/protocol'
import type { FoundValue } from '../keys/key-operation'
import type { KeyService } from '../keys/key-service'
import type { AtomicKeys } from '../keys/transaction-keys'
import {
  inAttempts,
  type Staging,
  type StagingCaller,
  type StagingParts,
  unapplied,
} from './staging'

/** The most bytes that a transaction copies. The copied elements must also fit into a header. */
const TRANSACTION_BYTES_MAX = 8 * 1024 * 1024

/**
 * Copies a large collection within a transaction. The copy's elements get a key prefix of their
 * own: a new *generation*.
 * @param limit 'page' allows one `stagedPage`; 'whole' allows up to `TRANSACTION_BYTES_MAX`.
 * @throws CopyLimitError.
 */
export function copyInTransaction(
  keys: AtomicKeys,
  { forms, stagedPage }: Pick<KeyService, 'forms' | 'stagedPage'>,
  found: FoundValue,
  to: Buffer,
  limit: 'page' | 'whole',
): void {
  const source = found.open!()
  const bytesMax = limit === 'page' ? stagedPage.bytes : TRANSACTION_BYTES_MAX
  if (source.bytes > bytesMax || (limit === 'page' && source.count > stagedPage.count)) {
    throw new CopyLimitError()
  }
  const form = forms(source.type)!
  const pages = source.scan(['copy', bytesMax], () => allPages(form, source, stagedPage, bytesMax))
  const copy = keys.create(to, source.type)
  try {
    for (const page of pages) form.append(copy, page)
  } catch (error) {
    throw (error as CassioError).code === 'CASSIO_VALUE_TOO_LARGE' ? new CopyLimitError() : error
  }
  keys.update(to, () => ({ next: copy.toValue(found.expiryMs), reply: undefined }))
}

function* allPages(
  form: CollectionForm,
  source: Collection,
  limits: PageLimits,
  bytesMax: number,
): Steps<Buffer[]> {
  const pages: Buffer[] = []
  let bytes = 0
  for (let cursor: Buffer | undefined; ; ) {
    const { value, next } = yield* form.page(source, cursor, limits)
    if (value !== undefined) pages.push(value)
    bytes += value?.length ?? 0
    if (bytes > bytesMax) throw new CopyLimitError()
    if (next === undefined) return pages
    cursor = next
  }
}

/** A collection is too large to be copied within a transaction. */
export class CopyLimitError extends CassioError {
  constructor() {
    const limit = `a transaction or script can copy about ${TRANSACTION_BYTES_MAX} bytes`
    super('CASSIO_VALUE_TOO_LARGE', `${limit} of a collection; send COPY as a command of its own`)
  }
}

export interface CopyParts extends StagingParts {
  readonly keyService: Pick<
    KeyService,
    'transact' | 'update' | 'readInPlace' | 'forms' | 'stagedPage'
  >
}

export interface CopyOrder {
  readonly from: Buffer
  readonly to: Buffer
  readonly isReplacing: boolean
}

/**
 * Copies a large collection page by page to a hidden key (`Staging`), with a time limit per page. A
 * final transaction commits the copy if the source is unchanged since the first page.
 *
 * @returns true if copied; false if the target exists and must not be replaced; undefined if the
 * source has changed during every attempt, or is no longer a large collection.
 * @throws CassioError.
 */
export function copyInPages(
  parts: CopyParts,
  order: CopyOrder,
  caller: StagingCaller,
): Promise<boolean | undefined> {
  return inAttempts(parts, order.to, caller, (staging) => copyOnce(parts, order, caller, staging))
}

async function copyOnce(
  { keyService }: CopyParts,
  { from, to, isReplacing }: CopyOrder,
  { check }: StagingCaller,
  staging: Staging,
): Promise<boolean | undefined> {
  let version: Buffer | undefined
  let cursor: Buffer | undefined
  let pages = 0
  const isSame = (found: FoundValue | undefined): found is FoundValue =>
    found?.kind === HEADER_KIND && (version === undefined || version.equals(found.stamp))
  const readPage = (found: FoundValue | undefined) => {
    if (!isSame(found)) return undefined
    const source = found.open!()
    const form = keyService.forms(source.type)!
    const page = source.scan(['page', cursor], () =>
      form.page(source, cursor, keyService.stagedPage),
    )
    return { ...page, stamp: found.stamp }
  }
  do {
    check()
    const page = await keyService.readInPlace(from, ConsistencyLevel.QUORUM, readPage)
    if (page === undefined) return undefined
    if (page.value !== undefined) await staging.append(pages++, page.value).catch(unapplied)
    version = page.stamp
    cursor = page.next
  } while (cursor !== undefined)
  const commit = (keys: AtomicKeys): boolean | undefined => {
    const found = keys.find(from)
    if (!isSame(found)) return undefined
    if (!isReplacing && keys.find(to) !== undefined) return false
    staging.commit(keys, pages, found.expiryMs)
    return true
  }
  check()
  return keyService.transact(commit, [from, to, staging.hiddenKey])
}
