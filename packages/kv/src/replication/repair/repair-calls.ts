import {
  isListOf,
  KEY_BYTES_MAX,
  type KeyPromise,
  type RepairApplied,
  type RepairApply,
  type RepairBegin,
  type RepairBegun,
  type RepairCells,
  type RepairCommit,
  type RepairFetch,
  type RepairList,
  type RepairListed,
  type RepairMark,
  type RepairPage,
  type RepairPaged,
  type RepairPrepare,
  type RepairPrepared,
  type RepairPromise,
  type RepairPromised,
  type RepairPromises,
  type RepairRestore,
  STAMP_BYTES,
  STAMP_MS_MAX,
} from '@cassiopeia/protocol'
import { DIGEST_LEAVES, PAGE_LEAF_BYTES } from '@cassiopeia/storage'
import { type Fields, fieldsOf, PeerInterface } from '../../cluster/topology/peer-interface'
import type { Streams } from '../replica/streams'

/** The timeout of calls that are answered from memory, or after one write. */
const QUICK_MS = 10_000
/** The timeout of calls that hash a page of a digest. */
const DIGEST_MS = 30_000

/** The value of `RepairList.leaves`. */
export const ALL_LEAVES = Buffer.alloc(DIGEST_LEAVES / 8, 0xff)

/** The calls by which replicas compare partitions. */
export const REPAIR = new PeerInterface<RepairPeer>(
  {
    begin: {
      method: 'repair-begin',
      timeoutMs: QUICK_MS,
      isCall: (call) => hasValidTimeLimits(call) && isRising(call),
      isAnswer: (answer, { partitions }) => {
        const { generation, provenMs, fullDue, salvaged = [] } = fieldsOf<RepairBegun>(answer)
        return (
          Number.isSafeInteger(generation) &&
          isNumbers(provenMs, partitions.length) &&
          isNumbers(fullDue) &&
          isNumbers(salvaged)
        )
      },
    },
    page: {
      method: 'repair-page',
      timeoutMs: DIGEST_MS,
      isCall: isPageCall,
      isAnswer: isPage,
    },
    list: {
      method: 'repair-list',
      timeoutMs: QUICK_MS,
      isCall: (call) =>
        hasValidTimeLimits(call) && isMs(call.cutoffMs) && isMs(call.provenMs) && hasCursor(call),
      isAnswer: (answer) => {
        const { entries, until } = fieldsOf<RepairListed>(answer)
        return isBytes(entries) && (until === undefined || isBytes(until))
      },
    },
    fetch: {
      method: 'repair-fetch',
      timeoutMs: QUICK_MS,
      isCall: (call) =>
        hasValidTimeLimits(call) &&
        isListOf(call.keys, isFilled) &&
        isNumbers([call.bytesMax ?? 0, call.wholeBytesMax ?? 0, call.aboveMs ?? 0]),
      isAnswer: (answer) => {
        const { cells, looked } = fieldsOf<RepairCells>(answer)
        return isListOf(cells, isBytes) && Number.isSafeInteger(looked) && looked! > 0
      },
    },
    apply: {
      method: 'repair-apply',
      timeoutMs: QUICK_MS,
      isCall: (call) => hasValidTimeLimits(call) && isListOf(call.cells, isFilled),
      isAnswer: (answer) => Number.isSafeInteger(fieldsOf<RepairApplied>(answer).applied),
    },
    restore: {
      method: 'repair-restore',
      timeoutMs: QUICK_MS,
      isCall: (call) => isMs(call.provenMs) && isListOf(call.cells, isFilled),
      isAnswer: (answer) => Number.isSafeInteger(fieldsOf<RepairApplied>(answer).applied),
    },
    prepare: {
      method: 'repair-prepare',
      timeoutMs: QUICK_MS,
      isCall: (call) =>
        hasValidTimeLimits(call) && isRising(call) && Number.isSafeInteger(call.generation),
      isAnswer: (answer) => typeof fieldsOf<RepairPrepared>(answer).prepared === 'boolean',
    },
    commit: {
      method: 'repair-commit',
      timeoutMs: QUICK_MS,
      isCall: (call) => hasValidTimeLimits(call) && isRising(call) && isNumbers(call.partial ?? []),
    },
    mark: {
      method: 'repair-mark',
      timeoutMs: QUICK_MS,
      isCall: (call) => hasValidTimeLimits(call) && isRising(call),
      anyEpoch: true,
    },
    promises: {
      method: 'repair-promises',
      timeoutMs: QUICK_MS,
      isCall: (call) => hasValidTimeLimits(call) && isRising(call) && hasCursor(call),
      isAnswer: (answer) => isListOf(fieldsOf<RepairPromised>(answer).promises, isPromise),
    },
    promise: {
      method: 'repair-promise',
      timeoutMs: QUICK_MS,
      isCall: (call) => hasValidTimeLimits(call) && isListOf(call.promises, isPromise),
    },
  },
  'the repair request is malformed',
)

function isPageCall(call: Fields): boolean {
  const { scope, cutoffMs, partitions, listedLeaves } = call
  if (!(hasValidTimeLimits(call) && isMs(cutoffMs) && isRising(call) && hasProofs(call)))
    return false
  if (!hasCursor(call) || !(scope === 'full' || scope === 'partial')) return false
  if (call.isSalvage !== undefined && scope !== 'partial') return false
  const isMask = (each: unknown): each is Buffer => isBytes(each, DIGEST_LEAVES / 8)
  return (
    listedLeaves === undefined ||
    (isListOf(listedLeaves, isMask) && listedLeaves.length === (partitions as unknown[]).length)
  )
}

/** Validates a page. It must end after `afterKey`, or the caller would ask for it for ever. */
function isPage(answer: unknown, { partitions, afterKey }: RepairPage): boolean {
  const { parts, until, damaged, cells } = fieldsOf<RepairPaged>(answer)
  if (!isListOf(parts, isPart) || parts.length === 0 || parts.length > partitions.length)
    return false
  if (!isNumbers(damaged) || !Number.isSafeInteger(cells) || cells! < 0) return false
  if (until === undefined) return true
  if (!isFilled(until)) return false
  return parts.length > 1 || afterKey === undefined || Buffer.compare(until, afterKey) > 0
}

function isPart(value: unknown): value is RepairPaged['parts'][number] {
  const { leaves, entries } = fieldsOf<RepairPaged['parts'][number]>(value)
  return isBytes(leaves) && leaves.length % PAGE_LEAF_BYTES === 0 && isBytes(entries)
}

function isRising({ partitions }: Fields): boolean {
  return (
    Array.isArray(partitions) && partitions.every((each, i) => i === 0 || partitions[i - 1] < each)
  )
}

function hasProofs({ partitions, provenMs }: Fields): boolean {
  return isListOf(provenMs, isMs) && provenMs.length === (partitions as unknown[]).length
}

function hasValidTimeLimits({ cutoffMs, judgedMs }: Fields): boolean {
  return [cutoffMs, judgedMs].every((each) => each === undefined || isMs(each))
}

function hasCursor({ afterKey }: Fields): boolean {
  return afterKey === undefined || isFilled(afterKey)
}

function isMs(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0 && (value as number) < STAMP_MS_MAX
}

function isPromise(value: unknown): value is KeyPromise {
  const { partition, key, ballot } = fieldsOf<KeyPromise>(value)
  return (
    Number.isInteger(partition) &&
    isFilled(key) &&
    key.length <= KEY_BYTES_MAX &&
    isBytes(ballot, STAMP_BYTES)
  )
}

export function isFilled(value: unknown): value is Buffer {
  return isBytes(value) && value.length > 0
}

function isBytes(value: unknown, length?: number): value is Buffer {
  return value instanceof Uint8Array && (length === undefined || value.length === length)
}

function isNumbers(value: unknown, length?: number): boolean {
  return (
    isListOf(value, (each): each is number => Number.isFinite(each)) &&
    (length === undefined || value.length === length)
  )
}

/** The calls that a comparison makes to a node, local or remote. Failed calls throw CassioError. */
export interface RepairPeer {
  begin(call: RepairBegin): Promise<RepairBegun>
  page(call: RepairPage): Promise<RepairPaged>
  list(call: RepairList): Promise<RepairListed>
  fetch(call: RepairFetch): Promise<RepairCells>
  apply(call: RepairApply): Promise<RepairApplied>
  restore(call: RepairRestore): Promise<RepairApplied>
  prepare(call: RepairPrepare): Promise<RepairPrepared>
  commit(call: RepairCommit): Promise<void>
  mark(call: RepairMark): Promise<void>
  /** The ballots that the node has promised to coordinators of atomic operations. */
  promises(call: RepairPromises): Promise<RepairPromised>
  /** Makes the node promise the same ballots. They are durable when it answers. */
  promise(call: RepairPromise): Promise<void>
}

/** A replica that takes part in a comparison. */
export interface Participant {
  readonly name: string
  readonly peer: RepairPeer
  /** The member's index in the cluster map. Absent for this node. */
  readonly seat?: number
  /** Set only for this node. */
  readonly streams?: () => Streams
}
