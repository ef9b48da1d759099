import { createHash, type Hash } from 'node:crypto'
import { HASH_BYTES } from './layout'

export function sha256(...parts: readonly Buffer[]): Buffer {
  const hash = createHash('sha256')
  for (const part of parts) hash.update(part)
  return hash.digest()
}

export async function sha256Of(parts: AsyncIterable<Buffer>): Promise<Buffer> {
  const hash = createHash('sha256')
  for await (const part of parts) hash.update(part)
  return hash.digest()
}

export function matches(bytes: Buffer, hash: Buffer): boolean {
  return sha256(bytes).equals(hash)
}

export function hashAt(list: Buffer, index: number): Buffer {
  return list.subarray(index * HASH_BYTES, (index + 1) * HASH_BYTES)
}

/** Computes a whole file's SHA-256 and SHA-1. A file can be looked up by either. */
export class FileSum {
  private readonly sha256Hash = createHash('sha256')
  private readonly sha1Hash = createHash('sha1')

  update(part: Buffer): void {
    this.sha256Hash.update(part)
    this.sha1Hash.update(part)
  }

  /** May be called only once. */
  finish(): { readonly sha256: Buffer; readonly sha1: Buffer } {
    return { sha256: this.sha256Hash.digest(), sha1: this.sha1Hash.digest() }
  }
}

export interface ChainState {
  readonly chain: Buffer
  readonly tail: Buffer
}

const NOTHING = Buffer.alloc(0)

/**
 * A running hash of an upload. A later writer can continue it from a `ChainState`, so SHA-256's
 * internal state need not be stored. In that state, `chain` covers the hashes of the full chunks,
 * and `tail` is the hash of the bytes after the last full chunk.
 */
export class HashChain {
  private chunk: Hash = createHash('sha256')
  private isEmpty = true
  private chain: Buffer

  constructor(chain: Buffer = NOTHING) {
    this.chain = chain
  }

  update(part: Buffer): void {
    this.chunk.update(part)
    this.isEmpty = false
  }

  /** Ends the current chunk. @returns its hash. */
  endChunk(): Buffer {
    const hash = this.chunk.digest()
    this.chunk = createHash('sha256')
    this.isEmpty = true
    this.chain = sha256(this.chain, hash)
    return hash
  }

  get state(): ChainState {
    const { chain } = this
    return { chain, tail: this.isEmpty ? NOTHING : this.chunk.copy().digest() }
  }
}

export function isSameChain(a: ChainState, b: ChainState): boolean {
  return a.chain.equals(b.chain) && a.tail.equals(b.tail)
}
