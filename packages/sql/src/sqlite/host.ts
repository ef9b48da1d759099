import type { SqlPorts } from '../ports'
import { withMetering } from './metering'

/**
 * Runs SQLite's official WebAssembly binary without its JavaScript glue. The glue is an ES module
 * of half a megabyte, which starts asynchronously, emulates a file system, and reads the clock by
 * itself. Here the binary gets only memory, and the time and a random seed from `SqlPorts`. All
 * other system calls fail, so no statement can reach a file.
 */

/** The parts of `WebAssembly` that we use. Node's type definitions lack them. */
interface Api {
  readonly Module: {
    new (bytes: Uint8Array): object
    imports(module: object): readonly { readonly name: string }[]
  }
  readonly Instance: new (module: object, imports: object) => { readonly exports: Exports }
  readonly Memory: new (pages: { initial: number; maximum: number }) => Memory
}

interface Memory {
  readonly buffer: ArrayBuffer
  grow(pages: number): number
}

interface FunctionTable {
  get(index: number): (...values: number[]) => unknown
  set(index: number, value: unknown): void
  grow(count: number): number
}

type Exports = Readonly<Record<string, unknown>>

const { WebAssembly: wasm } = globalThis as unknown as { readonly WebAssembly: Api }

const PAGE_BYTES = 65_536
/** The initial and maximum memory size that the binary was built for, in pages. */
const PAGES = { initial: 128, maximum: 32_768 }
/** Memory grows by at least this much, because each growth replaces the buffer. */
const GROWTH_BYTES = 4 * 1024 * 1024
const ENOSYS = 52
const RANDOM_FD = 3
/** SQLite runs this many loop iterations, at most a millisecond, between calls of `onTick`. */
const FUEL_PER_TICK = 100_000

export const I32 = 0x7f
export const I64 = 0x7e

export function compile(binary: Uint8Array): object {
  return new wasm.Module(withMetering(binary))
}

/** One instance of SQLite, with a memory of its own. */
export class WasmHost {
  readonly exports: Exports
  /** SQLite's memory. Growth replaces this Buffer, so do not keep it across a call into SQLite. */
  heap: Buffer
  heapBytesMax = Number.POSITIVE_INFINITY
  clockReads = 0
  /** Called regularly while SQLite runs. If it throws, the instance must not be used again. */
  onTick: () => void = () => {}
  private readonly memory = new wasm.Memory(PAGES)

  constructor(module: object, ports: SqlPorts) {
    this.heap = Buffer.from(this.memory.buffer)
    const calls: Record<string, unknown> = {}
    for (const { name } of wasm.Module.imports(module)) {
      calls[name] = name.startsWith('_') ? () => -ENOSYS : () => ENOSYS
    }
    Object.assign(calls, this.systemCalls(ports), { memory: this.memory })
    this.exports = new wasm.Instance(module, { env: calls, wasi_snapshot_preview1: calls }).exports
    const refuel = () => {
      this.onTick()
      return FUEL_PER_TICK
    }
    this.pointerTo(refuel, [], [I32])
    ;(this.exports.__wasm_call_ctors as () => void)()
  }

  /** Reads a C string. A null pointer yields ''. */
  text(at: number): string {
    return at === 0 ? '' : this.heap.toString('utf8', at, this.heap.indexOf(0, at))
  }

  /** Returns a C pointer to `run`. C can call only WebAssembly, so a tiny module wraps `run`. */
  pointerTo(run: (...values: never[]) => unknown, takes: number[], returns: number[]): number {
    const type = [1, 0x60, takes.length, ...takes, returns.length, ...returns]
    const header = [0, 0x61, 0x73, 0x6d, 1, 0, 0, 0]
    // The sections that import the function as "e"."f", and export it as "f".
    const reexport = [2, 7, 1, 1, 0x65, 1, 0x66, 0, 0, 7, 5, 1, 1, 0x66, 0, 0]
    const module = new wasm.Module(
      Uint8Array.from([...header, 1, type.length, ...type, ...reexport]),
    )
    const { table } = this
    const index = table.grow(1)
    table.set(index, new wasm.Instance(module, { e: { f: run } }).exports.f)
    return index
  }

  functionAt(pointer: number): (...values: number[]) => unknown {
    return this.table.get(pointer)
  }

  private get table(): FunctionTable {
    return this.exports.__indirect_function_table as FunctionTable
  }

  private systemCalls({ clock, random }: SqlPorts): object {
    const wallMs = () => {
      this.clockReads += 1
      return Math.floor(clock.wallMs())
    }
    return {
      emscripten_resize_heap: (bytes: number) => Number(this.grow(bytes >>> 0)),
      emscripten_get_heap_max: () => PAGES.maximum * PAGE_BYTES,
      emscripten_date_now: wallMs,
      emscripten_get_now: () => clock.monotonicMs(),
      clock_time_get: (_id: number, _precision: bigint, at: number) => {
        this.heap.writeBigInt64LE(BigInt(wallMs()) * 1_000_000n, at)
        return 0
      },
      environ_sizes_get: (countAt: number, bytesAt: number) => {
        this.heap.writeUInt32LE(0, countAt)
        this.heap.writeUInt32LE(0, bytesAt)
        return 0
      },
      environ_get: () => 0,
      // Nodes may be in different time zones, so 'localtime' is made to fail.
      _tzset_js: () => {},
      _localtime_js: () => 1,
      // Only /dev/urandom can be opened. SQLite reads its random seed from it.
      __syscall_openat: (_directory: number, path: number) =>
        this.text(path) === '/dev/urandom' ? RANDOM_FD : -ENOSYS,
      fd_read: (_fd: number, vector: number, _count: number, readAt: number) => {
        const length = this.heap.readUInt32LE(vector + 4)
        this.heap.set(random.bytes(length), this.heap.readUInt32LE(vector))
        this.heap.writeUInt32LE(length, readAt)
        return 0
      },
      fd_close: () => 0,
    }
  }

  private grow(bytes: number): boolean {
    const limit = Math.min(this.heapBytesMax, (PAGES.maximum - 1) * PAGE_BYTES)
    if (bytes > limit) return false
    const wanted = Math.min(limit, Math.max(bytes, this.heap.length * 1.1 + GROWTH_BYTES))
    try {
      this.memory.grow(Math.ceil((wanted - this.heap.length) / PAGE_BYTES))
    } catch {
      return false
    }
    this.heap = Buffer.from(this.memory.buffer)
    return true
  }
}
