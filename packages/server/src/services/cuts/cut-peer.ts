import { type Fields, fieldsOf, PeerInterface } from '@cassiopeia/kv'
import {
  type CutKeepParams,
  type CutPageParams,
  isKeyspaceId,
  type PackedPage,
  type TombstoneHold,
} from '@cassiopeia/protocol'

/** A node's part in a cut, the cluster-wide snapshot of a backup. See `cut-attempt.ts`. */
export interface CutPeer {
  /** Catches up with the cluster map, and frees memory for `hold`. Writes continue meanwhile. */
  prepare(call: { readonly epoch: number } & Purpose): Promise<Prepared>
  /** Pauses the store's commits (a hold), and pins a snapshot. `longerMs` extends the hold. */
  hold(call: { readonly id: string; readonly longerMs?: number } & Purpose): Promise<Held>
  /** Resumes commits. If the hold has expired or not begun, drops the snapshot and returns null. */
  release(call: { readonly id: string }): Promise<Released | null>
  page(call: CutPageParams): Promise<PackedPage>
  keep(call: CutKeepParams): Promise<null>
}

interface Purpose {
  /** The repository of a backup. An export has none. */
  readonly to?: string | undefined
}

export interface Prepared {
  /**
   * For each partition of keyspace 0: the time up to which repair has proven that its replicas
   * agree. Each time takes `PROOF_BYTES`.
   */
  readonly proofs: Buffer
  /** The epoch of the node's map. */
  readonly epoch: number
  /** For each other keyspace: the lowest proven time among the partitions that the node holds. */
  readonly keyspaces: readonly (readonly [id: number, provenMs: number])[]
  /** Set if any of the node's replicas is incomplete after `accept-damage`. */
  readonly isIncomplete?: true
}

export interface Held {
  /** The epoch of the node's map when the hold was asked for. */
  readonly epoch: number
  /** The cluster map's entry that keeps tombstones for this repository, read after the snapshot. */
  readonly tombstones: Pick<TombstoneHold, 'epoch' | 'sinceMs'> | null
}

export interface Released {
  /** The epoch of the node's map at the release. */
  readonly epoch: number
  readonly heldMs: number
}

export const PROOF_BYTES = 6
/** The time limit for those steps of a cut that wait for a flush or read a page. */
export const SLOW_STEP_MS = 10_000
/** The time limit for the other steps. */
export const QUICK_STEP_MS = 2_000
const ID_LENGTH_MAX = 64

export const CUT_PEERS = new PeerInterface<CutPeer>({
  prepare: {
    method: 'cut-prepare',
    timeoutMs: SLOW_STEP_MS,
    isCall: hasEpoch,
    isAnswer: (answer) => Buffer.isBuffer(fieldsOf<Prepared>(answer).proofs),
  },
  hold: { method: 'cut-hold', timeoutMs: QUICK_STEP_MS, isCall: hasId, isAnswer: hasEpoch },
  release: {
    method: 'cut-release',
    timeoutMs: QUICK_STEP_MS,
    isCall: hasId,
    isAnswer: (answer) => answer === null || hasEpoch(answer),
  },
  page: { method: 'cut-page', timeoutMs: SLOW_STEP_MS, isCall: isPageCall },
  keep: { method: 'cut-keep', timeoutMs: QUICK_STEP_MS, isCall: hasId },
})

export function hasId({ id }: Fields): boolean {
  return typeof id === 'string' && id.length <= ID_LENGTH_MAX
}

function hasEpoch(message: unknown): boolean {
  return Number.isSafeInteger(fieldsOf<Held>(message).epoch)
}

function isPageCall(call: Fields): boolean {
  const { partitions, afterKey, prefix, aboveMs, bytesMax, keyspaceId } = call
  return (
    hasId(call) &&
    [aboveMs, bytesMax].every(Number.isSafeInteger) &&
    (keyspaceId === undefined || isKeyspaceId(keyspaceId)) &&
    [afterKey, prefix].every((key) => key === undefined || Buffer.isBuffer(key)) &&
    Array.isArray(partitions) &&
    partitions.every((each, i) => Number.isInteger(each) && each > (partitions[i - 1] ?? -1))
  )
}
