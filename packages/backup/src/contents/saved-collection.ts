import { StoredValue } from '@cassiopeia/client'
import { type Collection, formOf, Header } from '@cassiopeia/collections'
import {
  abbreviate,
  CassioError,
  cellKey,
  cellSize,
  cellValue,
  DATA_TYPE_BYTES_MAX,
  generationPrefix,
  invariant,
  isTombstone,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { Scratch } from '../cells/scratch'
import { PAGE_BYTES, PAGE_ITEMS } from '../copy/collection-pages'
import { type Element, Elements, type NameRange } from './elements'
import type { GenerationCursor } from './generations'

/** The backup is intact, but the cluster had already lost some cells of this collection. */
export class DamagedCollection extends CassioError {}

/**
 * Reads a large collection from its header and its element cells, with the same code as the nodes.
 * The header lists recent changes whose cells may not have been written yet. Those changes override
 * the cells. The cells are read when they are first needed.
 */
export class SavedCollection {
  private readonly header: Header
  private readonly elements: Elements
  private loaded: Promise<void> | undefined

  /** @param key The collection's key, with its 18-byte keyspace prefix. */
  constructor(
    private readonly key: Buffer,
    private readonly headerBytes: Buffer,
    private readonly generations: GenerationCursor,
    scratch: Scratch,
  ) {
    this.header = this.decoding(() => Header.decode(headerBytes))
    this.elements = new Elements(scratch)
  }

  get count(): number {
    return this.header.fields.count
  }

  get bytes(): number {
    return this.header.fields.bytes
  }

  async whole(): Promise<StoredValue | undefined> {
    if (this.bytes + this.count > DATA_TYPE_BYTES_MAX) return undefined
    await this.load()
    // Read all items as one page. `this.bytes` omits a stream's consumer groups, so the page still
    // needs a size limit. That is doubled, because a page's size is only estimated.
    const { value, next } = this.page(undefined, Number.POSITIVE_INFINITY, 2 * DATA_TYPE_BYTES_MAX)
    if (next !== undefined) return undefined
    if (value === undefined) throw this.damaged('it has no elements')
    return value.length > DATA_TYPE_BYTES_MAX ? undefined : new StoredValue('dataType', value)
  }

  async *pages(): AsyncGenerator<StoredValue, void> {
    await this.load()
    let cursor: Buffer | undefined
    let isEmpty = true
    do {
      let page = this.page(cursor, PAGE_ITEMS, PAGE_BYTES)
      // A huge last item may make a page larger than a node accepts.
      for (let count = PAGE_ITEMS >>> 1; count > 0; count >>>= 1) {
        if ((page.value?.length ?? 0) <= DATA_TYPE_BYTES_MAX) break
        page = this.page(cursor, count, PAGE_BYTES)
      }
      if (page.value !== undefined) yield new StoredValue('dataType', page.value)
      isEmpty &&= page.value === undefined
      cursor = page.next
    } while (cursor !== undefined)
    if (isEmpty) throw this.damaged('it has no elements')
  }

  close(): Promise<void> {
    return this.elements.close()
  }

  private load(): Promise<void> {
    this.loaded ??= this.mergeChanges()
    return this.loaded
  }

  private async mergeChanges(): Promise<void> {
    const { elements } = this
    const prefix = generationPrefix(this.key, this.headerBytes)
    // Sorted in descending order, so that `pop` returns the lowest name.
    const listed = this.decoding(() => this.header.changes.all())
      .map(({ name, value }) => ({ name: Buffer.from(name, 'latin1'), value }))
      .sort((a, b) => b.name.compare(a.name))
    const add = (name: Buffer, value: Buffer | undefined) => value && elements.add({ name, value })
    for await (const cells of this.generations.cellsOf(prefix)) {
      for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
        const name = cellKey(cells, at).subarray(prefix.length)
        let isListed = false
        while (listed.length > 0 && listed.at(-1)!.name.compare(name) <= 0) {
          const change = listed.pop()!
          isListed = change.name.equals(name)
          if (add(change.name, change.value)) await elements.flush()
        }
        if (isListed || isTombstone(cells, at)) continue
        if (add(name, cellValue(cells, at))) await elements.flush()
      }
      // Flush now: pending elements are views that keep the whole buffer of `cells` in memory.
      await elements.flush()
    }
    for (const { name, value } of listed.reverse()) if (add(name, value)) await elements.flush()
    await elements.flush()
  }

  private page(cursor: Buffer | undefined, count: number, bytes: number) {
    const collection = collectionOf(this.header, this.elements)
    const form = formOf(collection.type)
    if (form === undefined) throw this.damaged(`its type ${collection.type} is unknown`)
    return this.decoding(() =>
      collection.scan([], () => form.page(collection, cursor, { count, bytes })),
    )
  }

  private decoding<Result>(decode: () => Result): Result {
    try {
      return decode()
    } catch (error) {
      if ((error as CassioError).code === 'CASSIO_STORAGE') throw error
      throw this.damaged((error as Error).message, error)
    }
  }

  private damaged(why: string, cause?: unknown): CassioError {
    const message = `the collection ${abbreviate(withoutKeyspace(this.key).toString())} cannot be read: ${why}`
    const advice = 'Use an earlier backup for this key. If the cluster has it, delete it there.'
    return new DamagedCollection('CASSIO_CORRUPT', message, { advice }, { cause })
  }
}

/** Returns a collection that can only be read, and whose scans never pause. */
function collectionOf({ fields }: Header, elements: Elements): Collection {
  const take = (range: NameRange & { readonly limit: number }, bytesMax: number): Element[] => {
    const found: Element[] = []
    let bytes = 0
    for (const element of elements.within(range)) {
      if (found.length >= range.limit || bytes >= bytesMax) break
      found.push(element)
      bytes += element.value.length
    }
    return found
  }
  const change = () => invariant(false, 'reading a page changes no element')
  return {
    ...fields,
    isChanged: false,
    get: (name) => elements.get(name),
    range: (range) => take(range, Number.POSITIVE_INFINITY),
    put: change,
    delete: change,
    scan(_, start) {
      const steps = start()
      let step = steps.next()
      while (step.done !== true) {
        const read = step.value
        step = steps.next(
          'range' in read
            ? take(read.range, PAGE_BYTES)
            : read.names.map((name) => elements.get(name)),
        )
      }
      return step.value
    },
  }
}
