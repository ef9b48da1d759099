import { KERNEL_BASE64 } from './kernel-binary'

/** A page of WebAssembly's memory. The first has the query, and the second the scores. */
export const PAGE_BYTES = 65_536
/** The list of `pick` lies behind the largest query. */
const PICKED_AT = PAGE_BYTES / 2
/** Each growth makes the engine consider a garbage collection, so the memory grows in steps. */
const GROWTH_PAGES = 64

/** See `kernel.wat`. */
export interface Kernel {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number }
  pick(...parameters: number[]): number
  scoreSigns(...parameters: number[]): void
  scoreFloats(...parameters: number[]): void
}

/** Node's type definitions lack it. */
declare const WebAssembly: {
  Module: new (bytes: Uint8Array) => object
  Instance: new (module: object) => { readonly exports: Kernel }
}

/** A query in the form that the kernel needs. */
export interface CodedQuery {
  readonly bytes: Uint8Array
  /** The kernel's scores lack this summand. */
  readonly shift: number
  /** The codes of a block are scored together. */
  readonly blockSlots: number
  readonly blockBytes: number
  run(kernel: Kernel, at: number, end: number, out: number): void
}

/**
 * The kernel, and the memory of the codes of all indexes. WebAssembly's memory cannot shrink. So
 * indexes reuse each other's pages, and the whole instance is given up with the last page.
 */
export class CodeMemory {
  /** Views of the memory. `allocate` replaces them. */
  bytes: Uint8Array = new Uint8Array(0)
  floats: Float32Array = new Float32Array(0)
  scores: Float32Array = new Float32Array(0)
  picked: Uint16Array = new Uint16Array(0)
  /** What the indexes hold. They add their memory beside the pages, which may exceed the budget. */
  usedBytes = 0
  private kernel: Kernel | undefined
  private query: CodedQuery | undefined
  /** Pages from this address on were never touched, and so take no memory. */
  private end = 2 * PAGE_BYTES
  private freePages: number[] = []

  constructor(public bytesMax: number) {}

  get heldBytes(): number {
    return this.usedBytes + this.freePages.length * PAGE_BYTES
  }

  get spareBytes(): number {
    return this.bytesMax - this.usedBytes
  }

  /** Returns the address of a page; undefined if the budget or the engine has none. */
  allocate(): number | undefined {
    const isNew = this.freePages.length === 0
    if (this.heldBytes + (isNew ? PAGE_BYTES : 0) > this.bytesMax) return undefined
    if (isNew) {
      if (this.end >= this.bytes.length && !this.grow()) return undefined
      this.freePages.push(this.end)
      this.end += PAGE_BYTES
    }
    this.usedBytes += PAGE_BYTES
    return this.freePages.pop()
  }

  free(page: number): void {
    this.usedBytes -= PAGE_BYTES
    if ((this.freePages.push(page) + 2) * PAGE_BYTES < this.end) return
    this.kernel = undefined
    this.query = undefined
    this.freePages = []
    this.end = 2 * PAGE_BYTES
    this.view(new ArrayBuffer(0))
  }

  /** Scores the slots of a page from `from` to below `to`. Their results are in `scores`. */
  score(query: CodedQuery, page: number, from: number, to: number): void {
    if (this.query !== query) this.bytes.set(query.bytes)
    this.query = query
    const { blockSlots, blockBytes } = query
    const first = Math.floor(from / blockSlots)
    const end = page + Math.ceil(to / blockSlots) * blockBytes
    query.run(this.kernel!, page + first * blockBytes, end, PAGE_BYTES + 4 * first * blockSlots)
  }

  /** Lists in `picked` the slots whose scores are not below `floor`, and returns their number. */
  pick(slots: number, floor: number): number {
    return (this.kernel!.pick(PAGE_BYTES, slots, floor, PICKED_AT) - PICKED_AT) / 2
  }

  /** This fails if the address space is limited, or the processor has no SIMD. */
  private grow(): boolean {
    try {
      const compile = () => new WebAssembly.Module(Buffer.from(KERNEL_BASE64, 'base64'))
      this.kernel ??= new WebAssembly.Instance(compile()).exports
      this.kernel.memory.grow(Math.max(GROWTH_PAGES, this.end / PAGE_BYTES / 2) | 0)
    } catch {
      return false
    }
    this.view(this.kernel.memory.buffer)
    return true
  }

  private view(buffer: ArrayBuffer): void {
    this.bytes = new Uint8Array(buffer)
    this.floats = new Float32Array(buffer)
    this.scores = this.floats.subarray(PAGE_BYTES / 4)
    this.picked = new Uint16Array(buffer).subarray(PICKED_AT / 2)
  }
}
