import {
  type CopyRecord,
  chunksOf,
  type FileRecord,
  isCopyOf,
  OBJECT_CHUNKS,
} from '@cassiopeia/files'
import { type FilesSetting, invariant, LOCAL_FILES } from '@cassiopeia/protocol'

/**
 * Decides the next step in moving a file between the replicas and a bucket. Pure.
 *
 * A *copy* is a file's content in a bucket. The copy's record goes through these phases. The words
 * above and below the line are the steps, which a *mover* (`FileMover`) carries out:
 *
 *          begin           copy          turnBack             retire           after --files-keep
 *   none ───────▶ copying ──────▶ stored ───────▶ returning ───────▶ retired ───────▶ deleting
 *                                 release         restore
 *
 * `release` deletes chunks from the replicas, and `restore` writes them back. `mark` corrects the
 * file's flag `inBucket`. A copy is also retired from any phase when its file is gone, and from
 * `copying` when the setting `--files` has changed.
 *
 * The invariant: each chunk of a file is on its replicas, or `isInBucket` holds and the bucket has
 * the chunk. Any number of movers may work at once, and each may pause for any length of time:
 *
 * 1. A step takes effect in one transaction, and only if the records in that transaction still ask
 *    for the same step. Chunks are deleted and written in that transaction, too. So a late mover
 *    cannot delete a chunk that was restored, nor write a chunk of a deleted file.
 * 2. A copy becomes `stored` only after each object was read back. Requests to a bucket cannot be
 *    fenced, but all puts of one name have the same checked bytes, so a late put changes nothing.
 * 3. While a file exists, its copy is retired only if the replicas have all chunks.
 * 4. Objects are deleted only in the phase `deleting`, which is final. A later copy has another id,
 *    and so other object names. A late delete therefore hits nothing that is needed.
 *
 * Rejected: deleting chunks by plain writes after a check. That would be cheaper, because a
 * transaction rewrites each chunk to lock it. But a mover that pauses between the check and the
 * write could destroy a file.
 */

/** Smaller files stay on the replicas: requests and latency would outweigh the space saved. */
export const FILE_BYTES_MIN = 512 * 1024
/** The chunks per transaction. Few, because readers of these chunks wait for the transaction. */
const TRANSACTION_CHUNKS = 4

export interface CopyFacts {
  readonly clusterId: string
  readonly setting: FilesSetting
  readonly fileBytesMin: number
  readonly sha256: Buffer
  /** Undefined if the file was deleted, or another upload has replaced it. */
  readonly file: FileRecord | undefined
  readonly copy: CopyRecord | undefined
}

export interface Step {
  readonly kind: 'begin' | 'copy' | 'release' | 'turnBack' | 'restore' | 'retire' | 'mark'
  /** The range of chunks that the step copies, deletes or restores; `to` is exclusive. */
  readonly from: number
  readonly to: number
}

/** @returns undefined if the file is already where `--files` says it should be. */
export function nextStep(facts: CopyFacts): Step | undefined {
  const { setting, sha256, file, copy } = facts
  const only = (kind: Step['kind']): Step => ({ kind, from: 0, to: 0 })
  if (copy === undefined) {
    if (file === undefined) return undefined
    if (setting.address !== LOCAL_FILES && file.size >= facts.fileBytesMin) return only('begin')
    return file.inBucket ? only('mark') : undefined
  }
  if (file === undefined || !isCopyOf(copy, sha256, file)) return only('retire')
  const { phase, next: from } = copy
  const left = chunksOf(copy.size, copy.chunkBytes) - from
  const some = (kind: Step['kind'], max: number): Step => {
    return { kind, from, to: from + Math.min(max, left) }
  }
  const isWanted = copy.address === setting.address
  if (phase === 'copying') {
    const mayWrite = isWanted && copy.clusterId === facts.clusterId
    return mayWrite ? some('copy', OBJECT_CHUNKS) : only('retire')
  }
  if (phase === 'returning') return left > 0 ? some('restore', TRANSACTION_CHUNKS) : only('retire')
  if (phase !== 'stored') return only('retire')
  // A file that was deleted and uploaded again under the same id has another `storedAtMs`.
  if (!isWanted || copy.storedAtMs !== file.storedAtMs) return only('turnBack')
  if (left > 0) return some('release', TRANSACTION_CHUNKS)
  return file.inBucket ? undefined : only('mark')
}

/** Returns the record after a step. Not for `begin` and `retire`, which need an id or the time. */
export function copyAfter(copy: CopyRecord, { kind, from, to }: Step): CopyRecord {
  if (kind === 'turnBack') return { ...copy, phase: 'returning', next: 0 }
  invariant(from === copy.next && to > from, 'a step continues where the last one ended')
  const isCopied = kind === 'copy' && to === chunksOf(copy.size, copy.chunkBytes)
  return isCopied ? { ...copy, phase: 'stored', next: 0 } : { ...copy, next: to }
}

/**
 * Decides what to do with a retired copy now. Objects that another cluster wrote are only
 * forgotten, never deleted: that cluster may still be running, as after a trial restore.
 */
export function fateOf(
  copy: CopyRecord,
  clusterId: string,
  { keepMs }: FilesSetting,
  wallMs: number,
): 'keep' | 'delete' | 'forget' {
  if (copy.phase !== 'deleting' && wallMs - copy.retiredAtMs < keepMs) return 'keep'
  return copy.clusterId === clusterId ? 'delete' : 'forget'
}

/**
 * Returns the setting that the cluster should change to, if all members offer the same new setting.
 * Requiring all members prevents flapping while nodes restart one by one, and ensures that no file
 * goes to a bucket that a member cannot read.
 */
export function agreedSetting(
  offers: readonly (FilesSetting | undefined)[],
  current: FilesSetting | undefined,
): FilesSetting | undefined {
  const [first] = offers
  const isUnanimous = offers.every((offer) => isSameSetting(offer, first))
  return isUnanimous && !isSameSetting(first, current) ? first : undefined
}

export function isSameSetting(a: FilesSetting | undefined, b: FilesSetting | undefined): boolean {
  return a?.address === b?.address && a?.keepMs === b?.keepMs
}
