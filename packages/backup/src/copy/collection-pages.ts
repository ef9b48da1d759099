import type {
  Entry,
  ItemsPage,
  StagedCollection,
  StagedCommitOptions,
  StoredValue,
} from '@cassiopeia/client'
import type { RetryPolicy } from '@cassiopeia/env'
import { type CassioError, type ConsistencyLevel, DATA_TYPE_BYTES_MAX } from '@cassiopeia/protocol'
import { CollectionDigest } from './collection-digest'

/** The most items in one page of a collection. A node appends them in tens of milliseconds. */
export const PAGE_ITEMS = 2_000
/** A page is closed as soon as it reaches this size. */
export const PAGE_BYTES: number = 1024 * 1024
/** The timeout for discarding uncommitted pages. It is short, as they expire by themselves. */
const DISCARD_MS = 2_000

export interface TransferRequest {
  readonly consistency?: ConsistencyLevel
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

/** A request that asks for values in their stored form, as `StoredValue`. */
export interface StoredRequest extends TransferRequest {
  readonly valueEncoding?: 'stored'
}

export interface TransferPages extends TransferRequest {
  readonly pageSize?: number
  readonly from?: string
}

/** The methods of `CassioClient` that read a key of any size. */
export interface KeyReader {
  getEntry(key: string | Buffer, options: StoredRequest): Promise<Entry | undefined>
  itemPages(key: string | Buffer, options: TransferPages): AsyncIterable<ItemsPage>
}

/** Splits items into groups of up to twice a page's size. A larger item gets its own group. */
export function* groupsOf<Item>(
  items: readonly Item[],
  bytesOf: (item: Item) => number,
): Generator<Item[], void> {
  let [from, bytes] = [0, 0]
  for (const [i, item] of items.entries()) {
    const more = bytesOf(item)
    if (i > from && (bytes + more > 2 * PAGE_BYTES || i - from === 2 * PAGE_ITEMS)) {
      yield items.slice(from, i)
      ;[from, bytes] = [i, 0]
    }
    bytes += more
  }
  if (from < items.length) yield items.slice(from)
}

export function bytesOf(parts: readonly Buffer[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0)
}

/** Reads a key as it is stored. @returns 'large' for a collection that must be read in pages. */
export function readEntry(
  client: KeyReader,
  key: string | Buffer,
  request: TransferRequest,
): Promise<Entry | 'large' | undefined> {
  return client.getEntry(key, { ...request, valueEncoding: 'stored' }).catch((error) => {
    if ((error as CassioError).code === 'CASSIO_VALUE_TOO_LARGE') return 'large' as const
    throw error
  })
}

/**
 * Reads the pages of a collection. After a transient error, it continues where it was.
 * @throws CassioError CASSIO_INVALID if the value is not a collection.
 */
export async function* readPages(
  client: KeyReader,
  key: string | Buffer,
  request: TransferRequest,
  retryPolicy: RetryPolicy,
): AsyncGenerator<ItemsPage, void> {
  let from: string | undefined
  const nextPage = async (pageSize = PAGE_ITEMS): Promise<ItemsPage | undefined> => {
    const options = { ...request, pageSize, ...(from !== undefined && { from }) }
    for await (const page of client.itemPages(key, options)) {
      // A huge last item may make a page too large for an import. Then ask for fewer items.
      const isTooLarge = (page.stored?.bytes.length ?? 0) > DATA_TYPE_BYTES_MAX
      return isTooLarge && pageSize > 1 ? nextPage(pageSize >>> 1) : page
    }
    return undefined
  }
  do {
    const page = await retryPolicy.run(() => nextPage())
    if (page === undefined) return
    yield page
    from = page.cursor
  } while (from !== undefined)
}

/**
 * Computes the digest of a key's collection. Any other kind of value gets an empty digest.
 * @returns undefined if the key has no value, or is deleted meanwhile.
 */
export async function digestOfKey(
  client: KeyReader,
  key: string | Buffer,
  request: TransferRequest,
  retryPolicy: RetryPolicy,
): Promise<{ digest: CollectionDigest; expiresAtMs: number | undefined } | undefined> {
  const digest = new CollectionDigest()
  let last: ItemsPage | undefined
  try {
    for await (const page of readPages(client, key, request, retryPolicy)) {
      if (page.stored !== undefined) digest.add(page.stored.bytes)
      last = page
    }
  } catch (error) {
    if ((error as CassioError).code !== 'CASSIO_INVALID' || last !== undefined) throw error
    return { digest, expiresAtMs: undefined }
  }
  return last?.collection && { digest, expiresAtMs: last.expiresAtMs }
}

/** Writes a collection page by page, and retries each step after transient errors. */
export class StagedWrite {
  private readonly options: Pick<TransferRequest, 'timeoutMs' | 'signal'>
  private isOver = false

  constructor(
    private readonly staged: Pick<StagedCollection, 'append' | 'commit' | 'discard'>,
    { consistency: _, ...options }: TransferRequest,
    private readonly retryPolicy: RetryPolicy,
  ) {
    this.options = options
  }

  append(page: StoredValue): Promise<void> {
    return this.retryPolicy.run(() => this.staged.append(page, this.options))
  }

  async commit(options: StagedCommitOptions): Promise<{ readonly superseded: boolean }> {
    const commit = () => this.staged.commit({ ...this.options, ...options })
    const receipt = await this.retryPolicy.run(commit)
    this.isOver = true
    return receipt
  }

  /** Frees the space of the pages, unless they were committed. Never fails. */
  async abandon(): Promise<void> {
    if (this.isOver) return
    this.isOver = true
    await this.staged.discard({ timeoutMs: DISCARD_MS }).catch(() => {})
  }
}
