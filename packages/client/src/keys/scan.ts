import {
  CassioError,
  type CollectionInfo,
  type ConsistencyCode,
  type ControlMethod,
  cellKey,
  cellKind,
  cellSize,
  cellValue,
  consistencyName,
  isTombstone,
  type KeyBounds,
  omittedIn,
  type PackedScanPage,
  packedCellsFault,
  type ScanCursor,
  type ScanParams,
} from '@cassiopeia/protocol'
import {
  type CallOptions,
  checkNames,
  levelOf,
  OptionNames,
  orderOf,
  type ScanOptions,
  scanSizesOf,
  signalOf,
} from '../call-options'
import { type Entry, protocolError, readEntry, readStored, readValue } from '../dispatch/answers'
import { abortedError } from '../failures'
import { decodeTextKey, encodeBound, encodeKey } from './keys'

/** A key and its newest version, as a scan returns it. */
export interface ScanEntry<T = unknown, K = string> extends Entry<T> {
  /** The key: text, or a Buffer with `keyEncoding: 'buffer'`. */
  readonly key: K
  /**
   * Why `value` is undefined: CASSIO_CORRUPT if it cannot be decoded, CASSIO_VALUE_TOO_LARGE if it
   * is too large a collection (see `collection`). The scan continues.
   */
  readonly error?: CassioError
  /** Set if the value is a collection above 4 MiB. Read it with `client.items`. */
  readonly collection?: CollectionInfo
}

export type FetchPage = (params: ScanParams) => Promise<unknown>

/** Makes an item from the cell at `cells[at]`. It must copy what it keeps: the buffer is shared. */
export type ItemOf<Item> = (cells: Buffer, at: number) => Item

const NO_CELLS: Buffer = Buffer.alloc(0)
const DONE: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined })

/** How many cells to ask for. */
export interface ScanSizes {
  /** In the first page. */
  readonly first: number
  /** In each later page. */
  readonly later: number
  /** In all pages together; Infinity for no limit. */
  readonly limit: number
}

/**
 * Iterates over the keys of the whole cluster, page by page. From the second page on, the next page
 * is fetched while the current one is used, so at most two are held. The scan ends at the first
 * error or after `limit` items, and never asks for more than are wanted.
 *
 * The iterator is written by hand because an async generator creates several promises per item.
 */
class ScanIterator<Item> implements AsyncGenerator<Item, void, undefined> {
  /** The current page, and the offset of its next cell. */
  private cells = NO_CELLS
  private at = 0
  private pages = 0
  /** How many items are still wanted, those of the current page included. */
  private left: number
  /** The request for the next page; undefined once the last page has been requested. */
  private params: ScanParams | undefined
  private ahead: Promise<Buffer> | undefined
  /** Set while a caller waits for the next page. */
  private loadingPage: Promise<void> | undefined
  private hasEnded = false

  constructor(
    private readonly fetch: FetchPage,
    params: Omit<ScanParams, 'limit'>,
    private readonly sizes: ScanSizes,
    private readonly itemOf: ItemOf<Item>,
  ) {
    this.left = sizes.limit
    this.params = { ...params, limit: Math.min(sizes.first, this.left) }
    if (this.left === 0) this.end()
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.end()
  }

  /**
   * @throws CassioError CASSIO_PROTOCOL for a page that is damaged or does not advance the scan.
   */
  next(): Promise<IteratorResult<Item, void>> {
    while (this.at < this.cells.length) {
      const { cells, at } = this
      this.at = at + cellSize(cells, at)
      if (isTombstone(cells, at)) continue
      try {
        const value = this.itemOf(cells, at)
        this.left -= 1
        if (this.left === 0) this.end()
        return Promise.resolve({ done: false, value })
      } catch (error) {
        this.end()
        return Promise.reject(error)
      }
    }
    const isLastPage = this.params === undefined && this.ahead === undefined
    if (this.hasEnded || (isLastPage && this.loadingPage === undefined))
      return Promise.resolve(DONE)
    this.loadingPage ??= this.nextPage()
    return this.loadingPage.then(this.retryNext)
  }

  return(): Promise<IteratorResult<Item, void>> {
    this.end()
    return Promise.resolve(DONE)
  }

  throw(error: unknown): Promise<IteratorResult<Item, void>> {
    this.end()
    return Promise.reject(error)
  }

  private readonly retryNext = () => this.next()

  private end(): void {
    this.hasEnded = true
    this.cells = NO_CELLS
    this.at = 0
  }

  private async nextPage(): Promise<void> {
    try {
      const page = this.ahead ?? this.load(this.params!)
      this.ahead = undefined
      const cells = await page
      if (this.hasEnded) return
      this.cells = cells
      this.at = 0
      this.pages += 1
      if (this.params === undefined) return
      if (this.left !== Number.POSITIVE_INFINITY) {
        const leftAfter = this.left - countValues(cells)
        if (leftAfter <= 0) return
        this.params = { ...this.params, limit: Math.min(this.sizes.later, leftAfter) }
      }
      if (this.pages === 1) return
      this.loadAhead(this.params)
    } catch (error) {
      this.end()
      throw error
    } finally {
      this.loadingPage = undefined
    }
  }

  /** If the page fails before it is needed, it is fetched again then: the outage may be over. */
  private loadAhead(params: ScanParams): void {
    const page = this.load(params)
    this.ahead = page
    page.catch(() => {
      if (this.ahead !== page) return
      this.ahead = undefined
      this.params = params
    })
  }

  /** Fetches a page, and sets `params` to where the next one begins. */
  private async load(params: ScanParams): Promise<Buffer> {
    this.params = undefined
    const { cells, next } = readPage(await this.fetch(params))
    if (next === undefined) return cells
    if (!advances(params, next)) throw protocolError('a page of the scan does not advance it')
    const { afterKey: _, ...rest } = params
    this.params = { ...rest, ...next, limit: this.sizes.later }
    return cells
  }
}

function countValues(cells: Buffer): number {
  let count = 0
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
    if (!isTombstone(cells, at)) count += 1
  }
  return count
}

/** Maps each item of `source`. Closes the source when the consumer stops early. */
export async function* mapEach<T, U>(
  source: AsyncGenerator<T, void>,
  map: (item: T) => U,
): AsyncGenerator<U, void, undefined> {
  for await (const item of source) yield map(item)
}

export function readKey(cells: Buffer, at: number, encoding: 'utf8' | 'buffer'): string | Buffer {
  const key = cellKey(cells, at)
  return encoding === 'utf8' ? decodeTextKey(key) : Buffer.from(key)
}

export function readScanEntry(
  cells: Buffer,
  at: number,
  encoding: 'utf8' | 'buffer',
  isStored: boolean,
): ScanEntry<unknown, string | Buffer> {
  const key = readKey(cells, at, encoding)
  try {
    return { key, ...readEntry(cells, at, isStored ? readStored : readValue) }
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    const collection = omittedIn(cellKind(cells, at), cellValue(cells, at))
    const entry = { key, ...readEntry(cells, at, () => undefined), error }
    return collection === undefined ? entry : { ...entry, collection }
  }
}

function readPage(result: unknown): PackedScanPage {
  const page = result as Partial<PackedScanPage> | null
  const given: unknown = page?.cells
  if (!(given instanceof Uint8Array)) throw damaged('it has no cells')
  const cells = Buffer.from(given.buffer, given.byteOffset, given.byteLength)
  const fault = packedCellsFault(cells)
  if (fault !== undefined) throw damaged(fault)
  const next = page?.next
  if (next === undefined || next === null) return { cells }
  const { partition, afterKey } = next
  if (!Number.isInteger(partition)) throw damaged('it does not say where to continue')
  if (afterKey === undefined || afterKey === null) return { cells, next: { partition } }
  if (!((afterKey as unknown) instanceof Uint8Array)) throw damaged('afterKey is not bytes')
  return { cells, next: { partition, afterKey: Buffer.from(afterKey) } }
}

/** Whether the next page begins after this one. If not, the scan would never end. */
function advances(from: ScanParams, next: ScanCursor): boolean {
  if (next.partition !== from.partition) return next.partition > from.partition
  if (next.afterKey === undefined) return false
  return from.afterKey === undefined || Buffer.compare(next.afterKey, from.afterKey) > 0
}

function damaged(why: string): CassioError {
  return protocolError(`a page of the scan is damaged: ${why}`)
}

export interface ScanCaller {
  readonly readLevel: number
  partitionOf(key: Buffer): number
  call(method: ControlMethod, params: unknown, options: CallOptions): Promise<unknown>
}

/**
 * Creates a scan. It sends no request before the first item is asked for.
 * @throws TypeError or RangeError for wrong options.
 */
export function beginScan<Item>(
  caller: ScanCaller,
  options: ScanOptions,
  keysOnly: boolean,
  itemOf: ItemOf<Item>,
): ScanIterator<Item> {
  checkNames(options, OptionNames.scan)
  const isByKey = orderOf(options) === 'key'
  const signal = signalOf(options)
  const callOptions = { timeoutMs: options.timeoutMs, signal }
  const params = {
    ...cursorAfter(caller, options, isByKey),
    ...boundsOf(options),
    level: consistencyName(levelOf(options, caller.readLevel) as ConsistencyCode),
    keysOnly,
    packed: true,
  }
  const fetch: FetchPage = (page) =>
    caller.call(isByKey ? 'scan-by-key' : 'scan', page, callOptions)
  return new ScanIterator(fetch, params, scanSizesOf(options), (cells, at) => {
    if (signal?.aborted) throw abortedError('none', signal)
    return itemOf(cells, at)
  })
}

function cursorAfter(caller: ScanCaller, { after }: ScanOptions, isByKey: boolean): ScanCursor {
  if (after === undefined) return { partition: 0 }
  const afterKey = encodeKey(after)
  return { partition: isByKey ? 0 : caller.partitionOf(afterKey), afterKey }
}

function boundsOf({ prefix, from, to }: ScanOptions): KeyBounds {
  return {
    ...(prefix === undefined ? {} : { prefix: encodeBound(prefix) }),
    ...(from === undefined ? {} : { from: encodeBound(from, 'from') }),
    ...(to === undefined ? {} : { to: encodeBound(to, 'to') }),
  }
}
