import { VECTOR_TERM_BYTES, VECTOR_TERM_TAG, WHOLE_TOKEN_BYTES } from '@cassiopeia/cql'
import { isTombstone, keyHash, LOCAL_PREFIX_BYTES } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'
import type { StoredIndex } from '../stored-index'

/** Offsets into the key of a vector's posting. */
export const HASH_AT: number = LOCAL_PREFIX_BYTES + 1
export const ROW_AT: number = LOCAL_PREFIX_BYTES + VECTOR_TERM_BYTES
/** The number of possible hashes of vectors. */
export const HASHES: number = 2 ** 32

/** Returns the bound below all postings whose vectors have at least this hash, up to `HASHES`. */
export function keyOfHash(index: StoredIndex, hash: number): Buffer {
  const term = Buffer.allocUnsafe(VECTOR_TERM_BYTES)
  term.writeUIntBE(VECTOR_TERM_TAG * HASHES + hash, 0, VECTOR_TERM_BYTES)
  return index.keyOf(term)
}

/** Returns a 32-bit integer for the row of a posting, and 0 for a whole token. */
export function hashOfRow(bytes: Buffer, from: number, to: number): number {
  return to - from === WHOLE_TOKEN_BYTES ? 0 : keyHash(bytes, from, to) | 0
}

/** Reads postings by their keys, and returns for each whether it exists. */
export function readPostings(
  store: CellStore,
  { partition }: StoredIndex,
  keys: readonly Buffer[],
  visit?: (cells: Buffer, at: number) => void,
): Promise<boolean[]> {
  return new Promise((resolve, reject) => {
    const found = keys.map(() => false)
    let left = keys.length
    const sink: ReadSink = {
      onRead(token, cell, at) {
        found[token] = cell !== undefined && !isTombstone(cell, at)
        if (found[token]) visit?.(cell!, at)
        if (--left === 0) resolve(found)
      },
      onReadFailed: (_, error) => reject(error),
    }
    if (left === 0) resolve(found)
    for (const [token, key] of keys.entries()) {
      store.read(key, 0, key.length, partition, keyHash(key, 0, key.length), sink, token)
    }
  })
}
