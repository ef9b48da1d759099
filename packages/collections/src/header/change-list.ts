import { KeyMap, type StampText, sha256Hex } from '@cassiopeia/protocol'
import { type NameRange, SortedNames } from './sorted-names'

export interface ElementChange {
  /** The element's name as latin1. */
  readonly name: string
  /** Undefined: the element is deleted. */
  readonly value: Buffer | undefined
  readonly stamp: StampText
}

/** Returns the size of a varint, which has seven bits in each byte. */
export function varintBytes(number: number): number {
  let bytes = 1
  for (let rest = number >>> 7; rest > 0; rest >>>= 7) bytes += 1
  return bytes
}

/** Returns the size of a change in a header, without its stamp. */
export function changeBytes({ name, value }: ElementChange): number {
  const valueBytes = value?.length ?? 0
  return varintBytes(name.length) + varintBytes(valueBytes + 1) + name.length + valueBytes
}

/**
 * The changes that a large collection's header lists. Only the last change of each element counts.
 *
 * Each command makes a new version of the header. Consecutive versions share one list, and append
 * to its log. A version remembers only the log's length, so a command's cost does not depend on the
 * number of earlier commands. The list is copied only when commands were undone, and the next
 * command continues from an earlier version.
 */
export class ChangeList {
  /** Every change that was added, in order. The stamps never decrease. */
  readonly log: ElementChange[] = []
  /** The sum of `changeBytes` over the last change of each element. */
  bytes = 0
  private readonly last = new KeyMap<ElementChange>()
  /** The names of the changed elements, sorted. Built when a range is first read. */
  private sorted: SortedNames | undefined
  private digest: { readonly from: number; readonly text: string } | undefined

  get(name: string): ElementChange | undefined {
    return this.last.get(name)
  }

  add(change: ElementChange): void {
    const before = this.last.get(change.name)
    this.bytes += changeBytes(change) - (before === undefined ? 0 : changeBytes(before))
    if (before === undefined) this.sorted?.add(change.name)
    this.last.set(change.name, change)
    this.log.push(change)
    this.digest = undefined
  }

  /** Returns a hash of the log from an index on, without its stamps. */
  digestFrom(from: number): string {
    if (this.digest?.from === from) return this.digest.text
    const parts: Buffer[] = []
    for (const { name, value } of this.log.slice(from)) {
      parts.push(Buffer.from(`${name.length} ${value?.length} ${name}`, 'latin1'))
      if (value !== undefined) parts.push(value)
    }
    this.digest = { from, text: sha256Hex(Buffer.concat(parts)) }
    return this.digest.text
  }

  /** Returns the list as it was when its log had this length. */
  at(length: number): ChangeList {
    if (length === this.log.length) return this
    const earlier = new ChangeList()
    for (let i = 0; i < length; i += 1) earlier.add(this.log[i]!)
    return earlier
  }

  /** Returns the last change of each element, the oldest first. */
  all(): readonly ElementChange[] {
    const { log, last } = this
    return log.length === last.size ? log : log.filter((each) => last.get(each.name) === each)
  }

  namesWithin(range: NameRange): Generator<string, undefined> {
    this.sorted ??= new SortedNames(this.last.keys())
    return this.sorted.within(range)
  }
}
