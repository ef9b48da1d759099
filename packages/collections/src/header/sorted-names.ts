/** Names are kept in chunks of at most this many, so an insertion moves only that many. */
const CHUNK_MAX = 512

/** The names in [lower, upper). They are latin1 strings, which sort like their bytes. */
export interface NameRange {
  readonly lower: string
  readonly upper: string
  readonly isReverse: boolean
}

/** A sorted set of strings. */
export class SortedNames {
  /** No chunk is empty. */
  private readonly chunks: string[][] = []

  constructor(names: Iterable<string> = []) {
    const sorted = [...names].sort()
    for (let at = 0; at < sorted.length; at += CHUNK_MAX / 2) {
      this.chunks.push(sorted.slice(at, at + CHUNK_MAX / 2))
    }
  }

  add(name: string): void {
    const { chunks } = this
    const at = Math.min(this.chunkOf(name), chunks.length - 1)
    const chunk = chunks[at]
    if (chunk === undefined) {
      chunks.push([name])
      return
    }
    const index = countBelow(chunk, name)
    if (chunk[index] === name) return
    chunk.splice(index, 0, name)
    if (chunk.length > CHUNK_MAX) chunks.splice(at + 1, 0, chunk.splice(CHUNK_MAX / 2))
  }

  delete(name: string): void {
    const at = this.chunkOf(name)
    const chunk = this.chunks[at]
    if (chunk === undefined) return
    const index = countBelow(chunk, name)
    if (chunk[index] === name) chunk.splice(index, 1)
    if (chunk.length === 0) this.chunks.splice(at, 1)
  }

  /** Yields the names in a range, in the range's direction. The set must not change meanwhile. */
  *within({ lower, upper, isReverse }: NameRange): Generator<string, undefined> {
    const { chunks } = this
    if (isReverse) {
      for (let at = Math.min(this.chunkOf(upper), chunks.length - 1); at >= 0; at -= 1) {
        const chunk = chunks[at]!
        for (let i = countBelow(chunk, upper) - 1; i >= 0; i -= 1) {
          if (chunk[i]! < lower) return
          yield chunk[i]!
        }
      }
      return
    }
    for (let at = this.chunkOf(lower); at < chunks.length; at += 1) {
      const chunk = chunks[at]!
      for (let i = countBelow(chunk, lower); i < chunk.length; i += 1) {
        if (chunk[i]! >= upper) return
        yield chunk[i]!
      }
    }
  }

  /** Returns the index of the first chunk whose last name is not below `name`. */
  private chunkOf(name: string): number {
    let [low, high] = [0, this.chunks.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.chunks[middle]!.at(-1)! < name) low = middle + 1
      else high = middle
    }
    return low
  }
}

function countBelow(sorted: readonly string[], name: string): number {
  let [low, high] = [0, sorted.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (sorted[middle]! < name) low = middle + 1
    else high = middle
  }
  return low
}
