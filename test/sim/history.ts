import type { Request } from '../linearizable/key-operation'
import type { FaultKind } from './faults'
import type { Level, Plan, Verb } from './plan'

/** One call of a client: what was asked, when, and what came of it. */
export interface OperationRecord {
  readonly index: number
  readonly client: number
  readonly phase: 'chaos' | 'final'
  readonly verb: Verb
  readonly key: string
  /** Written, or read; undefined for a delete, and when nothing was found. */
  value: string | undefined
  readonly level: Level
  /** The client's datacenter, in a run that has several. */
  readonly datacenter?: string | undefined
  /** Set for what a conditional write has found or written, if it is judged with plain calls. */
  readonly isAtomic?: boolean | undefined
  /** Set for a write whose condition was not met. Its outcome is 'fail'. */
  isRefused?: boolean
  /** Of a set whose value expires. */
  readonly ttlMs?: number | undefined
  readonly timeoutMs: number
  readonly invokeMs: number
  /** Place among all calls and answers of the run: real time, finer than its milliseconds. */
  readonly invokeOrder: number
  /** Infinite while the call has not settled. */
  completeMs: number
  completeOrder: number
  /** 'fail': certainly not applied. 'unknown': applied, or not, or later. */
  outcome: 'ok' | 'fail' | 'unknown'
  /** Of a write that succeeded, or of what was read; as `orderOf` makes them comparable. */
  stamp: string | undefined
  /** Set for an atomic call. `checkAtomic` reads it; the checkers of plain calls skip the call. */
  atomic?: AtomicPart
  /** Of a call that is judged with others on several keys, likewise: what it has seen and changed. */
  transaction?: TransactionPart
  /** Of what was read: when it expires, by the clock of the node that stamped it. */
  expiresAtMs?: number | undefined
  error: string | undefined
}

/** By key; null: there was nothing. */
export interface TransactionPart {
  readonly reads: Readonly<Record<string, string | null>>
  readonly writes: Readonly<Record<string, string>>
}

export interface AtomicPart {
  readonly request: Request
  readonly isPlain: boolean
  /** As `KeyOperation.answer`. */
  readonly answer?: string | number | null | undefined
  readonly isRefused?: boolean | undefined
}

/** One call of a workload of `protocols/`. Workloads judge themselves, so this is for the trace. */
export interface WorkloadCall {
  readonly workload: string
  readonly invokeMs: number
  readonly completeMs: number
  readonly what: string
  readonly outcome: OperationRecord['outcome']
  /** The beginning of the answer, or the error. */
  readonly detail: string
}

/** What was done to the world, for people to read. */
export interface FaultRecord {
  readonly atMs: number
  /** 'node': what a node did by itself. */
  readonly kind: FaultKind | 'heal' | 'node'
  readonly what: string
}

/** What one replica holds of a key. */
export interface ReplicaState {
  readonly node: string
  /** 'none': nothing, not even a tombstone. */
  readonly state: 'value' | 'tombstone' | 'expired' | 'none' | 'damaged'
  /** As `orderOf` makes them comparable; null for 'none' and 'damaged'. */
  readonly stamp: string | null
  /** Sums up all bytes of the cell. */
  readonly digest: number
  /** Sums up the key's last change, with its stamp. A round that changes nothing keeps it. */
  readonly changeDigest?: number
  /** Milliseconds of stamps up to which all replicas have agreed: it may lack tombstones as old. See `Proofs`. */
  readonly provenMs: number
}

/** What the replicas of a key held when all was over and healed. */
export interface FinalVotes {
  readonly key: string
  /** 'alone': after repair and hints have done their work; 'read': after a read as well. */
  readonly stage: 'alone' | 'read'
  readonly atMs: number
  /** Place among all calls and answers. */
  readonly order: number
  /** Of replicas that serve, and whose files are whole. */
  readonly votes: readonly ReplicaState[]
}

/** The most that a node was seen to hold. */
export interface Peak {
  readonly node: number
  inFlight: number
  /** Like `inFlight`, without the acknowledged writes that wait for a replica. */
  unanswered?: number
  /** Acknowledged mutations that wait for a replica. They are not part of `inFlight`. */
  lingeringMutations: number
  memoryBytes: number
  hintBytes: number
}

/** What a node said of itself at the end. */
export interface FinalNode {
  readonly node: string
  readonly epoch: number
  /** Bytes of hints for those that serve. */
  readonly hintBytes: number
  /** Whether it sees all others that serve. */
  readonly seesAll: boolean
}

/** A datacenter that was destroyed. */
export interface DatacenterLoss {
  readonly datacenter: string
  readonly atMs: number
  /** The calls that ended before this time have reached all datacenters. */
  readonly arrivedMs: number
  /** The new home, if the lost datacenter was the whole home. */
  readonly heir?: string | undefined
}

/** What happened in a run, as data: checkers are functions of it. */
export interface History {
  readonly plan: Plan
  readonly records: OperationRecord[]
  readonly calls: WorkloadCall[]
  readonly faults: FaultRecord[]
  readonly finalVotes: FinalVotes[]
  readonly finalNodes: FinalNode[]
  readonly peaks: readonly Peak[]
  /** How often a node was killed or stopped by itself. */
  deaths: number
  loss?: DatacenterLoss
  /** In a run of programs: how many keys were judged. */
  programKeys?: number
  /** The ballots that Paxos rounds have drawn, by `orderOf`. Unknown for real processes. */
  readonly ballots?: ReadonlySet<string>
  /** What went wrong outside of any call: a node that did not start again, one that stopped. */
  readonly incidents: { readonly rule: string; readonly message: string }[]
  /** What the wall clocks say at the world's beginning. */
  readonly epochMs: number
}

/** Keeps the one order of everything that clients ask and hear. */
export class Recorder {
  /** Place of the next call or answer. */
  order = 0

  constructor(
    readonly history: History,
    private readonly nowMs: () => number,
  ) {}

  invoke(
    call: Pick<
      OperationRecord,
      | 'client'
      | 'phase'
      | 'verb'
      | 'key'
      | 'level'
      | 'datacenter'
      | 'isAtomic'
      | 'timeoutMs'
      | 'ttlMs'
      | 'atomic'
      | 'transaction'
    > & {
      readonly value?: string | undefined
    },
  ): OperationRecord {
    const { records } = this.history
    const record: OperationRecord = {
      ...call,
      value: call.value,
      index: records.length,
      invokeMs: this.nowMs(),
      invokeOrder: this.order++,
      completeMs: Number.POSITIVE_INFINITY,
      completeOrder: Number.POSITIVE_INFINITY,
      outcome: 'unknown',
      stamp: undefined,
      error: undefined,
    }
    records.push(record)
    return record
  }

  complete(record: OperationRecord, result: Partial<OperationRecord>): void {
    Object.assign(record, result)
    record.completeMs = this.nowMs()
    record.completeOrder = this.order++
  }
}

/** A stamp as text that compares as stamps do. */
export function orderOf(stamp: string): string {
  const [ms, counter, tag] = stamp.split('-')
  return `${ms!.padStart(15, '0')}-${counter!.padStart(5, '0')}-${tag}`
}

export function stampMsOf(order: string): number {
  return Number(order.slice(0, 15))
}

export function formatRecord(record: OperationRecord): string {
  const { index, client, verb, key, value, level, invokeMs, completeMs, outcome, stamp } = record
  const time = `${invokeMs.toFixed(3).padStart(11)} – ${completeMs.toFixed(3).padStart(11)}`
  const what = value === undefined ? (verb === 'get' ? 'nothing' : '') : value.split('|')[0]
  const ttl = record.ttlMs === undefined ? '' : `ttl ${record.ttlMs}`
  const plain = [record.isAtomic && 'atomic', verb, key, level, what, ttl]
  const special = record.transaction
    ? [JSON.stringify(record.transaction)]
    : record.atomic && [key, atomicWords(record)]
  const words = [
    ...(special ?? plain),
    record.isRefused ? 'refused' : outcome,
    stamp,
    record.error,
  ].filter(Boolean)
  const where = record.datacenter === undefined ? '' : ` in ${record.datacenter}`
  return `#${String(index).padEnd(5)} ${time}  client-${client}${where}  ${words.join(' ')}`
}

export function formatCall({ workload, completeMs, what, outcome, detail }: WorkloadCall): string {
  return `– ${completeMs.toFixed(3)}  ${workload}: ${what} ${outcome} ${detail}`
}

function atomicWords({ atomic }: OperationRecord): string {
  const { request, answer, isPlain, isRefused } = atomic!
  const words = [isPlain && 'plain', JSON.stringify(request), isRefused && 'refused']
  return [...words, answer !== undefined && `→ ${answer}`].filter(Boolean).join(' ')
}

/** 32 bits that depend on everything in the history. */
export function hashHistory(history: History): number {
  const text = [
    ...history.records.map((record) => `${formatRecord(record)} ${record.completeOrder}`),
    ...history.calls.map(formatCall),
    ...history.faults.map(({ atMs, what }) => `${atMs} ${what}`),
    ...history.finalVotes.map((votes) => JSON.stringify(votes)),
  ].join('\n')
  let hash = 0x811c9dc5
  for (let index = 0; index < text.length; index += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193)
  }
  return hash >>> 0
}
