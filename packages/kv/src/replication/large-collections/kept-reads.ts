import type { NameRange } from '@cassiopeia/collections'
import { bytesOf } from '@cassiopeia/collections'
import { KeyMap } from '@cassiopeia/protocol'
import type { StoredPage } from './known-elements'

/** Pages and values below these sizes are not cached, because they are cheap to read again. */
const PAGE_ELEMENTS_MIN = 32
const VALUE_BYTES_MIN = 1_024
/** The cache's memory limit, and the overhead of one cached element. */
const BYTES_MAX = 64 * 1024 * 1024
const ELEMENT_BYTES = 200

/**
 * Caches the long pages and values that one run of a script or transaction has read from a large
 * collection. A script may search one list hundreds of times, or visit the root of one tree
 * thousands of times.
 */
export class KeptReads {
  private pages: Map<string, StoredPage> | undefined
  private values: Map<string, Buffer> | undefined
  private bytes = 0

  page(range: NameRange, limit: number): StoredPage | undefined {
    return this.pages?.get(pageName(range, limit))
  }

  value(name: string): Buffer | undefined {
    return this.values?.get(name)
  }

  keepPage(range: NameRange, limit: number, page: StoredPage): void {
    const { elements } = page
    if (this.bytes >= BYTES_MAX) return
    const bytes = bytesOf(elements)
    if (elements.length < PAGE_ELEMENTS_MIN && bytes < PAGE_ELEMENTS_MIN * VALUE_BYTES_MIN) return
    this.bytes += bytes + elements.length * ELEMENT_BYTES
    this.pages ??= new KeyMap()
    this.pages.set(pageName(range, limit), page)
  }

  keepValue(name: string, value: Buffer | undefined): void {
    if (value === undefined || value.length < VALUE_BYTES_MIN || this.bytes >= BYTES_MAX) return
    this.bytes += value.length + ELEMENT_BYTES
    this.values ??= new KeyMap()
    this.values.set(name, value)
  }

  clear(): void {
    this.pages = undefined
    this.values = undefined
    this.bytes = 0
  }
}

function pageName({ lower, upper, isReverse }: NameRange, limit: number): string {
  return `${limit} ${isReverse} ${lower.length} ${lower}${upper}`
}
