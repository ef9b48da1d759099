import { BoundedMap, sha1Of } from '@cassiopeia/protocol'

const BYTES_MAX = 16 * 1024 * 1024
/** The memory that a cached script takes in addition to its source. */
const SCRIPT_BYTES = 512

/**
 * The scripts that clients have sent to this node, by their SHA-1. If a script is missing, the
 * client sends it again.
 */
export class ScriptCache {
  private readonly sources: BoundedMap<Buffer>

  /** @param bytesMax Above this size, the oldest scripts are removed. */
  constructor(bytesMax: number = BYTES_MAX) {
    this.sources = new BoundedMap({
      weightMax: bytesMax,
      weigh: ({ length }) => length + SCRIPT_BYTES,
    })
  }

  get bytes(): number {
    return this.sources.weight
  }

  get size(): number {
    return this.sources.size
  }

  /** @returns the script's SHA-1. */
  add(source: Buffer): string {
    const sha1 = sha1Of(source)
    if (this.sources.has(sha1)) return sha1
    // Copy the source: a slice of Node's buffer pool would keep the whole 8 KiB slab alive.
    const copy = Buffer.allocUnsafeSlow(source.length)
    copy.set(source)
    this.sources.set(sha1, copy)
    return sha1
  }

  get(sha1: string): Buffer | undefined {
    return this.sources.get(sha1)
  }

  clear(): void {
    this.sources.clear()
  }
}
