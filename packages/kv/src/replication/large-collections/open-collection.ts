import type { ChangeList, Generation, NameRange } from '@cassiopeia/collections'
import {
  bytesOf,
  type Collection,
  type Element,
  type ElementRange,
  Header,
  type HeaderFields,
  HeaderValue,
  type ScanInput,
  type Steps,
} from '@cassiopeia/collections'
import {
  CassioError,
  invariant,
  type StampText,
  sha256Hex,
  VALUE_BYTES_MAX,
} from '@cassiopeia/protocol'
import { type ElementReader, rangeBeyond } from './element-reader'
import { PAGE_BYTES_MAX, type StoredPage } from './known-elements'

/** The most bytes of changes that a header lists. It leaves 1 MiB for the header's other fields. */
export const LISTED_BYTES_MAX: number = VALUE_BYTES_MAX - 1024 * 1024
/** The most elements in one read of cells. */
const PAGE_ELEMENTS_MAX = 2_048
/** For an operation's read limit, an element from the cache counts as this fraction of one. */
const KEPT_SHARE = 1 / 16

/** The collection that is scanned, and all else that the result depends on. */
export type ScanInputs = readonly [OpenCollection, ...ScanInput[]]

/** What all versions of a collection share that an `ElementSession` derives from one header. */
export interface Lineage {
  readonly reader: ElementReader
  /** The stamp of the session's changes. */
  readonly stamp: () => StampText
  /**
   * A hash that identifies the stored header. The header's latest stamp would not do: a header that
   * was never decided may have the same stamp.
   */
  readonly storedDigest: () => string
  /** How many of the listed changes come from the stored header. */
  readonly storedChanges: number
  readonly listedBytesMax: number
  /** Counts elements that were read from cells. @throws CassioError if they are too many. */
  readonly onRead: (elements: number, bytes: number) => void
  readonly onChanged: (header: Header) => void
  readonly scan: <Result>(inputs: ScanInputs, steps: () => Steps<Result>) => Result
}

/**
 * A large collection as a command sees it. A read first looks among the changes that the header
 * lists, and then in the elements' cells. Writes only add to the header's list (rules 1 and 4 in
 * `headers.ts`).
 */
export class OpenCollection implements Collection {
  readonly type: number
  count: number
  bytes: number
  summary: Buffer
  private readonly before: HeaderFields
  private list: ChangeList
  private readonly firstLength: number
  private length: number

  constructor(
    private readonly header: Header,
    readonly lineage: Lineage,
  ) {
    this.before = header.fields
    this.type = this.before.type
    this.count = this.before.count
    this.bytes = this.before.bytes
    this.summary = this.before.summary
    this.list = header.changes
    this.firstLength = this.list.log.length
    this.length = this.firstLength
  }

  get isChanged(): boolean {
    const { count, bytes, summary } = this.before
    const isSame = this.count === count && this.bytes === bytes && this.summary.equals(summary)
    return this.length > this.firstLength || !isSame
  }

  /** Whether no change is known to be written as a cell, so the header lists all elements. */
  get isNew(): boolean {
    return this.header.isNew
  }

  get(name: Buffer, reader: ElementReader = this.lineage.reader): Buffer | undefined {
    const text = name.toString('latin1')
    const change = this.changes.get(text)
    if (change !== undefined || this.isNew) return change?.value
    if (reader !== this.lineage.reader) return reader.get(text)
    const kept = reader.kept.value(text)
    const value = kept ?? reader.get(text)
    if (kept === undefined) reader.kept.keepValue(text, value)
    this.lineage.onRead(1, kept === undefined ? (value?.length ?? 0) : 0)
    return value
  }

  range(range: ElementRange): Element[] {
    return this.read(range, Number.POSITIVE_INFINITY, this.lineage.reader)
  }

  /** Like `range`, but stops at the element that brings the result to `PAGE_BYTES_MAX`. */
  page(range: ElementRange, reader: ElementReader = this.lineage.reader): Element[] {
    return this.read(range, PAGE_BYTES_MAX, reader)
  }

  put(name: Buffer, value: Buffer): void {
    this.change(name, value)
  }

  delete(name: Buffer): void {
    this.change(name, undefined)
  }

  scan<Result>(inputs: readonly ScanInput[], steps: () => Steps<Result>): Result {
    return this.lineage.scan([this, ...inputs], steps)
  }

  /** Returns the key's next value. */
  toValue(expiryMs: number): HeaderValue {
    const { type, count, bytes, summary, lineage } = this
    const { generation, written } = this.before
    const fields = { type, generation, latest: lineage.stamp(), written, count, bytes, summary }
    const header = Header.of(fields, this.changes)
    lineage.onChanged(header)
    return new HeaderValue(header, expiryMs)
  }

  /** A text that two collections share only if they have the same contents. */
  get version(): string {
    const { storedDigest, storedChanges } = this.lineage
    const changes = this.changes.digestFrom(storedChanges)
    return `${this.outline} ${storedDigest()} ${changes} ${sha256Hex(this.summary)}`
  }

  /** The part of `version` that needs no hashing. */
  get outline(): string {
    const { storedChanges } = this.lineage
    const { generation, count, bytes, length } = this
    return `${generation.id} ${count} ${bytes} ${length - storedChanges}`
  }

  get generation(): Generation {
    return this.before.generation
  }

  private get changes(): ChangeList {
    this.list = this.list.at(this.length)
    return this.list
  }

  private change(name: Buffer, value: Buffer | undefined): void {
    invariant(name[0]! > 0, 'the name 0 belongs to the first cell')
    const { changes } = this
    changes.add({ name: name.toString('latin1'), value, stamp: this.lineage.stamp() })
    this.length += 1
    const { listedBytesMax } = this.lineage
    if (changes.bytes <= listedBytesMax) return
    const limit = `one command or transaction can change ${listedBytesMax} bytes of a collection`
    throw new CassioError('CASSIO_VALUE_TOO_LARGE', `${limit}; change fewer elements at a time`)
  }

  private read(wanted: ElementRange, bytesMax: number, reader: ElementReader): Element[] {
    const { limit, isReverse = false } = wanted
    const [lower, upper] = [wanted.lower.toString('latin1'), wanted.upper.toString('latin1')]
    const found: Element[] = []
    if (lower >= upper || limit < 1) return found
    const range = { lower: lower < '\x01' ? '\x01' : lower, upper, isReverse }
    const { changes } = this
    const names = this.length === 0 ? undefined : changes.namesWithin(range)
    let listed = names?.next().value
    let bytes = 0
    /** @returns whether the result is complete. */
    const add = (element: Element): boolean => {
      bytes += element.name.length + element.value.length
      return found.push(element) >= limit || bytes >= bytesMax
    }
    const addListed = (): boolean => {
      const { name, value } = changes.get(listed!)!
      listed = names!.next().value
      return value !== undefined && add({ name: Buffer.from(name, 'latin1'), value })
    }
    for (const element of this.stored(range, () => limit - found.length, reader)) {
      const name = listed === undefined ? '' : element.name.toString('latin1')
      while (listed !== undefined && (isReverse ? listed > name : listed < name)) {
        if (addListed()) return found
      }
      if (listed === name ? addListed() : add(element)) return found
    }
    while (listed !== undefined && !addListed());
    return found
  }

  /** Yields the elements stored in cells. Pages grow, as listed deletions may hide elements. */
  private *stored(range: NameRange, missing: () => number, reader: ElementReader) {
    if (this.isNew) return
    for (let rest = range, more = 0; rest.lower < rest.upper; more = 4 * more + 4) {
      const limit = Math.min(missing() + more, PAGE_ELEMENTS_MAX)
      const { elements, isComplete } = this.storedPage(rest, limit, reader)
      yield* elements
      if (isComplete) return
      rest = rangeBeyond(rest, elements.at(-1)!.name.toString('latin1'))
    }
  }

  private storedPage(range: NameRange, limit: number, reader: ElementReader): StoredPage {
    if (reader !== this.lineage.reader) return reader.page(range, limit)
    const kept = reader.kept.page(range, limit)
    if (kept !== undefined) {
      this.lineage.onRead(KEPT_SHARE * kept.elements.length, 0)
      return kept
    }
    const page = reader.page(range, limit)
    reader.kept.keepPage(range, limit, page)
    this.lineage.onRead(page.elements.length, bytesOf(page.elements))
    return page
  }
}
