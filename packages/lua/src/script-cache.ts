import { BoundedMap, sha1Of } from '@cassiopeia/protocol'

const BYTES_MAX = 16 * 1024 * 1024
/** The memory that a cached script takes in addition to its source. */
const SCRIPT_BYTES = 512
const weigh = ({ length }: Buffer) => length + SCRIPT_BYTES

/**
 * The scripts that clients have sent to this node, by their SHA-1. If a script is missing, the
 * client sends it again. But within MULTI or a pipeline, its other commands have run by then. So
 * programs that put values into the source of each EVAL must not displace the scripts of others.
 */
export class ScriptCache {
  /** The scripts of SCRIPT LOAD, the least recently used first. */
  private readonly loaded = new BoundedMap<Buffer>({ weigh })
  /** The scripts that only EVAL has sent, in the same order. */
  private readonly evaluated = new BoundedMap<Buffer>({ weigh })

  /** @param bytesMax Above this size, the larger of the two groups loses scripts. */
  constructor(private readonly bytesMax: number = BYTES_MAX) {}

  get bytes(): number {
    return this.loaded.weight + this.evaluated.weight
  }

  get size(): number {
    return this.loaded.size + this.evaluated.size
  }

  /** @returns the script's SHA-1. */
  add(source: Buffer, command: 'eval' | 'load'): string {
    const { loaded, evaluated } = this
    const sha1 = sha1Of(source)
    const group = command === 'load' || loaded.has(sha1) ? loaded : evaluated
    group.set(sha1, loaded.take(sha1) ?? evaluated.take(sha1) ?? copyOf(source))
    while (this.bytes > this.bytesMax) {
      const larger = loaded.weight > evaluated.weight ? loaded : evaluated
      const [oldest] = larger.keys()
      larger.delete(oldest!)
    }
    return sha1
  }

  get(sha1: string): Buffer | undefined {
    const group = this.loaded.has(sha1) ? this.loaded : this.evaluated
    const source = group.get(sha1)
    if (source !== undefined) group.setNewest(sha1, source)
    return source
  }

  /** @param kept The SHA-1 of the scripts that stay. */
  clear(kept?: ReadonlySet<string>): void {
    for (const group of [this.loaded, this.evaluated]) {
      for (const sha1 of [...group.keys()]) if (!kept?.has(sha1)) group.delete(sha1)
    }
  }
}

/** A slice of Node's buffer pool would keep the whole 8 KiB slab alive. */
function copyOf(source: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(source.length)
  copy.set(source)
  return copy
}
