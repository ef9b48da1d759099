import type { Element, ElementChange } from '@cassiopeia/collections'
import { type NameRange, SortedNames } from '@cassiopeia/collections'
import { KeyMap } from '@cassiopeia/protocol'

/** The first elements of a range, as stored in cells: without changes still in the header. */
export interface StoredPage {
  /** At least one, unless the page is complete. */
  readonly elements: readonly Element[]
  /** Whether the range has no further elements. */
  readonly isComplete: boolean
}

/** A page ends with the element that brings the page to this many bytes. */
export const PAGE_BYTES_MAX: number = 1024 * 1024
/** The memory of one cached element or range, not counting its strings. */
const ENTRY_BYTES = 96

interface Span {
  readonly lower: string
  readonly upper: string
}

/**
 * Caches those elements of one large collection that a quorum has confirmed. It holds single
 * elements, and spans: ranges of element names in which all elements are known. Names and values
 * are kept as latin1 strings, so that no entry keeps a large buffer alive.
 */
export class KnownElements {
  /** An estimate of the memory in use. */
  bytes = 0
  /** Null: the element does not exist. Within a span, an absent element has no entry. */
  private readonly values = new KeyMap<string | null>()
  /** The names of the elements that exist within spans. */
  private readonly names = new SortedNames()
  /** Sorted; they neither overlap nor touch. */
  private readonly spans: Span[] = []
  /** For each read from the replicas (slice) that is under way: the changes written meanwhile. */
  private readonly loads = new Set<(readonly ElementChange[])[]>()

  /** @returns null if the element does not exist; undefined if that is unknown. */
  get(name: string): string | null | undefined {
    const value = this.values.get(name)
    return value === undefined && this.spanAt(name, false) !== undefined ? null : value
  }

  /** Returns a page of up to `limit` elements, or undefined if not even its first one is known. */
  page(range: NameRange, limit: number): StoredPage | undefined {
    const rest = this.unknownPartOf(range)
    if (rest === range) return undefined
    const { isReverse } = range
    const lower = isReverse && rest !== undefined ? rest.upper : range.lower
    const upper = !isReverse && rest !== undefined ? rest.lower : range.upper
    const elements: Element[] = []
    let bytes = 0
    for (const name of this.names.within({ lower, upper, isReverse })) {
      if (elements.length === limit || bytes >= PAGE_BYTES_MAX) {
        return { elements, isComplete: false }
      }
      const value = Buffer.from(this.values.get(name)!, 'latin1')
      elements.push({ name: Buffer.from(name, 'latin1'), value })
      bytes += name.length + value.length
    }
    if (rest !== undefined && elements.length === 0) return undefined
    return { elements, isComplete: rest === undefined }
  }

  /**
   * Cuts the known start off a range. Returns `range` itself if nothing is cut, and undefined if
   * the whole range is known.
   */
  unknownPartOf(range: NameRange): NameRange | undefined {
    const { lower, upper, isReverse } = range
    const span = this.spanAt(isReverse ? upper : lower, isReverse)
    if (span === undefined) return range
    if (isReverse) return span.lower <= lower ? undefined : { lower, upper: span.lower, isReverse }
    return span.upper >= upper ? undefined : { lower: span.upper, upper, isReverse }
  }

  /** @param value Undefined if the element does not exist. */
  set(name: string, value: Buffer | undefined): void {
    this.remove(name)
    const isInSpan = this.spanAt(name, false) !== undefined
    if (value === undefined && isInSpan) return
    this.values.set(name, value?.toString('latin1') ?? null)
    this.bytes += ENTRY_BYTES + name.length + (value?.length ?? 0)
    if (isInSpan) this.names.add(name)
  }

  /** Records that `[lower, upper)` has no elements, except those passed to `set` next. */
  clear(lower: string, upper: string): void {
    const { spans } = this
    for (const name of [...this.names.within({ lower, upper, isReverse: false })]) this.remove(name)
    const from = this.firstSpanTo(lower)
    let to = from
    while (to < spans.length && spans[to]!.lower <= upper) to += 1
    const joined = {
      lower: from < to && spans[from]!.lower < lower ? spans[from]!.lower : lower,
      upper: from < to && spans[to - 1]!.upper > upper ? spans[to - 1]!.upper : upper,
    }
    spans.splice(from, to - from, joined)
    this.bytes += (1 - (to - from)) * ENTRY_BYTES
  }

  /** Applies changes whose cells a quorum has stored. */
  apply(changes: readonly ElementChange[]): void {
    for (const missed of this.loads) missed.push(changes)
    for (const { name, value } of changes) this.set(name, value)
  }

  /**
   * Runs `slice`, a read from the replicas, and passes the answer to `keep`, which caches it. The
   * answer may lack changes that were written during the read, so those are applied again.
   */
  async load<Answer>(slice: () => Promise<Answer>, keep: (answer: Answer) => void): Promise<void> {
    const missed: (readonly ElementChange[])[] = []
    this.loads.add(missed)
    try {
      keep(await slice())
      for (const changes of missed) for (const { name, value } of changes) this.set(name, value)
    } finally {
      this.loads.delete(missed)
    }
  }

  private remove(name: string): void {
    const value = this.values.get(name)
    if (value === undefined) return
    this.values.delete(name)
    this.names.delete(name)
    this.bytes -= ENTRY_BYTES + name.length + (value?.length ?? 0)
  }

  /** Returns the span that contains `name` or, with `isBelow`, the names just below it. */
  private spanAt(name: string, isBelow: boolean): Span | undefined {
    const span = this.spans[this.firstSpanTo(name)]
    if (span === undefined) return undefined
    const isWithin = isBelow ? span.lower < name : span.lower <= name && name < span.upper
    return isWithin ? span : undefined
  }

  /** Returns the index of the first span whose upper bound is not below a name. */
  private firstSpanTo(name: string): number {
    let [low, high] = [0, this.spans.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.spans[middle]!.upper < name) low = middle + 1
      else high = middle
    }
    return low
  }
}
