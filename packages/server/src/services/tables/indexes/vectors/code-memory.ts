import { KERNEL_BASE64 } from './kernel-binary'

/** A page of WebAssembly's memory. The first has the query, and the second the scores. */
export const PAGE_BYTES = 65_536
/** Each growth makes the engine consider a garbage collection, so the memory grows in steps. */
const GROWTH_PAGES = 64

/** See `kernel.wat`. */
export interface Kernel {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number }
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
  run(kernel: Kernel, page: number, out: number): void
}

/**
 * The kernel, and the memory of the codes of all indexes. WebAssembly's memory cannot shrink. So
 * indexes reuse each other's pages, and the whole instance is given up with the last page.
 */
export class CodeMemory {
  /** Views of the whole memory. `allocate` replaces them. */
  bytes: Uint8Array = new Uint8Array(0)
  floats: Float32Array = new Float32Array(0)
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

  /** Scores the codes of a page. The result is valid until the next call of any method. */
  score(query: CodedQuery, page: number): Float32Array {
    if (this.query !== query) this.bytes.set(query.bytes)
    this.query = query
    query.run(this.kernel!, page, PAGE_BYTES)
    return this.floats.subarray(PAGE_BYTES / 4)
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
  }
}
