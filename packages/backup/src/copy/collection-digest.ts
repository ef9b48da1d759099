import { storedGroup } from '@cassiopeia/collections'
import {
  collectionInfoOf,
  DataType,
  describeCollection,
  groupsIn,
  keyHash,
  mix32,
  StoredItems,
} from '@cassiopeia/protocol'

const ID_BYTES = 16

/**
 * A checksum of a collection's items, so that two collections can be compared in constant memory.
 * The items are added in pages. Page boundaries do not matter, and order only in a list. Pure.
 *
 * For a stream it also covers the last id, groups, consumers and pending entries, without times.
 */
export class CollectionDigest {
  private type = 0
  private count = 0
  private low = 0
  private high = 0
  /** A stream's last id, and its groups and consumers. Each may come again in a later page. */
  private readonly facts = new Set<string>()

  /** @throws RangeError if the page is not a collection. */
  add(page: Buffer): this {
    const items = new StoredItems(DataType.list, page)
    const { type } = items
    this.type = type
    const step = type === DataType.hash ? 2 : 1
    const end = items.count - groupsIn(items)
    for (let i = type === DataType.stream ? 1 : 0; i < end; i += step) {
      const hash = keyHash(page, items.startOf(i), items.startOf(i + step))
      // Salting with the field name's size tells the hash entry 'ab' = 'c' from 'a' = 'bc'.
      this.mixIn(hash, type === DataType.list ? this.count : items.sizeOf(i, i + 1))
      this.count += 1
    }
    if (type === DataType.stream) this.addStream(items, end)
    return this
  }

  equals(other: CollectionDigest): boolean {
    const { facts } = this
    return (
      (['type', 'count', 'low', 'high'] as const).every((name) => this[name] === other[name]) &&
      facts.size === other.facts.size &&
      [...facts].every((fact) => other.facts.has(fact))
    )
  }

  /** Describes the collection, such as 'a list of 1,200 elements'. */
  get text(): string {
    const { type, count } = this
    return type === 0
      ? 'no collection'
      : describeCollection(collectionInfoOf({ type, count, bytes: 0 }))
  }

  private addStream(items: StoredItems, end: number): void {
    this.facts.add(items.at(0).toString('hex', 0, ID_BYTES))
    if (end === items.count) return
    for (const { name, lastId, consumers, pending } of items.slice(end).map(storedGroup)) {
      const group = name.toString('hex')
      const names = consumers.map((each) => `${group} ${each.name.toString('hex')}`)
      this.facts.add(`${group} at ${lastId.ms}-${lastId.sequence}`)
      for (const each of names) this.facts.add(each)
      for (const { id, owner, times } of pending) {
        const text = Buffer.from(`${names[owner]} ${id.ms}-${id.sequence} ${times}`)
        this.mixIn(keyHash(text, 0, text.length), 0)
      }
    }
  }

  private mixIn(hash: number, salt: number): void {
    const low = mix32(hash ^ mix32(salt))
    this.low = (this.low + low) | 0
    this.high = (this.high + mix32(low ^ (hash / 2 ** 32))) | 0
  }
}
