/** Digests of whole partitions: computed from a model, or added up from a store's pages. */
import { cellKey, keyHash } from '@cassiopeia/protocol'
import { DIGEST_LEAVES, type DigestPage, type DigestPageRequest, PAGE_LEAF_BYTES } from '../../src'
import type { DigestRequest } from '../../src/digest/digest'
import { DigestBuilder } from '../../src/digest/digest-builder'
import { PARTITIONS, partitionOf } from '../support'

export const ALL = Array.from({ length: PARTITIONS }, (_, partition) => partition)
export const UNBOUNDED = { cellsMax: 1e9, bytesMax: 1e9 }

export interface PartitionDigest {
  readonly partition: number
  /** 8 bytes for each leaf. */
  readonly leaves: Buffer
  readonly damaged: boolean
}

export function request(cutoffMs: number, provenMs = 0, partitions = ALL): DigestRequest {
  return { partitions, cutoffMs, provenMs: partitions.map(() => provenMs) }
}

/** Adds leaves in the format of `DigestPart.leaves` to `sums`, which has 8 bytes for each leaf. */
export function addLeaves(sums: Buffer, part: Uint8Array): void {
  const leaves = Buffer.from(part)
  for (let at = 0; at < leaves.length; at += PAGE_LEAF_BYTES) {
    for (const half of [0, 4]) {
      const to = leaves[at]! * 8 + half
      sums.writeUInt32BE((sums.readUInt32BE(to) + leaves.readUInt32BE(at + 1 + half)) >>> 0, to)
    }
  }
}

/** The leaves of these cells, 8 bytes each. @param cells The newest cell of each key. */
export function leavesOver(cells: readonly Buffer[], cutoffMs: number, provenMs: number): Buffer {
  const builder = new DigestBuilder(cutoffMs)
  builder.begin(provenMs)
  for (const cell of cells) builder.add(cell, 0, hashOf(cell))
  const sums = Buffer.alloc(DIGEST_LEAVES * 8)
  addLeaves(sums, builder.takeNonzero() ?? new Uint8Array(0))
  return sums
}

export function hashOf(cell: Buffer): number {
  const key = cellKey(cell, 0)
  return keyHash(key, 0, key.length)
}

/** @param cells The newest cell of each key. */
export function digestsOf(cells: Iterable<Buffer>, asked: DigestRequest): PartitionDigest[] {
  const placed = ALL.map((): Buffer[] => [])
  for (const cell of cells) placed[partitionOf(hashOf(cell))]!.push(cell)
  return asked.partitions.map((partition, i) => {
    const leaves = leavesOver(placed[partition]!, asked.cutoffMs, asked.provenMs[i]!)
    return { partition, leaves, damaged: false }
  })
}

/** Reads all pages of a full digest, and adds them up. */
export async function digestsIn(
  store: { digestPage(request: DigestPageRequest): Promise<DigestPage> },
  asked: DigestRequest,
): Promise<PartitionDigest[]> {
  const digests = asked.partitions.map((partition) => {
    return { partition, leaves: Buffer.alloc(DIGEST_LEAVES * 8), damaged: false }
  })
  let afterKey: Uint8Array | undefined
  for (let done = 0; done < digests.length; ) {
    const left = { partitions: asked.partitions.slice(done), provenMs: asked.provenMs.slice(done) }
    const page = await store.digestPage({
      ...asked,
      ...left,
      ...UNBOUNDED,
      scope: 'full',
      afterKey,
    })
    for (const [i, part] of page.parts.entries()) {
      const digest = digests[done + i]!
      addLeaves(digest.leaves, part.leaves)
      digest.damaged ||= page.damaged.includes(digest.partition)
    }
    afterKey = page.until
    done += page.parts.length - (afterKey === undefined ? 0 : 1)
  }
  return digests
}

/** Digests as lines of text, so that a failed test shows which partitions differ. */
export function leavesOf(digests: readonly PartitionDigest[]): string[] {
  return digests.map(({ partition, leaves, damaged }) => {
    return `${partition}${damaged ? ' damaged' : ''} ${leaves.toString('hex')}`
  })
}
