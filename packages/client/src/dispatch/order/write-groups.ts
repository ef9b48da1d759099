import type { Tuning } from '@cassiopeia/env'
import { type CassioError, MessageType, REQUEST_TRACES_MAX } from '@cassiopeia/protocol'
import type { ClusterView } from '../../connection/cluster-view'
import { valueBytesOf } from '../../keys/values'
import { CallKinds } from '../call-kind'
import { Operation } from '../operation'
import { CHAIN_MAX, type KeyState } from './call-queue'
import { chain, mayChain, PassedReads } from './chained-calls'
import {
  answerFor,
  answersRead,
  copyOf,
  errorFor,
  haveEqualTerms,
  isDelete,
  isReplaceable,
  valueFor,
} from './merged-writes'

/** How many waiting calls are considered for one group. */
const GROUP_MAX = 1_024
/** Plain calls join chains, where they cost more, only if this many calls wait. */
const BACKLOG_MIN = 16

export interface GroupOwner {
  readonly view: ClusterView | undefined
  /** The largest value that the nodes accept. */
  readonly valueBytesMax: number
  start(operation: Operation, nowMs: number): void
  fail(operation: Operation, error: CassioError): void
  /** Ends an operation without an answer to its caller. */
  finish(operation: Operation): void
}

/**
 * Sends the writes that have waited for a key together, so that a hot key costs few round trips.
 *
 * - Plain writes and touches are *merged*. They become the members of a carrier, which sends only
 *   the last. All members take effect at the moment of that write, in their order. So a read between
 *   two of them can be a member too: it returns the value of the write before it.
 * - Atomic calls form a *chain*. Each is a request of its own, and the node keeps their order
 *   (`CallChains`). Plain calls join long chains. A read of a collection's items stays behind, if
 *   the chain's later calls change other items.
 */
export class WriteGroups {
  private readonly merges: boolean
  private readonly chains: boolean
  private readonly chainsPlainCalls: boolean

  constructor(
    private readonly owner: GroupOwner,
    private readonly review: (key: KeyState) => void,
    tuning: Tuning,
  ) {
    this.merges = tuning.uses('client.merged-writes')
    this.chains = tuning.uses('client.chains')
    this.chainsPlainCalls = tuning.uses('client.chained-plain-calls')
  }

  /** Starts a write whose turn has come, together with the waiting calls that can go with it. */
  start(first: Operation, nowMs: number): void {
    const queue = first.queue!
    const isMerged = this.merges && isReplaceable(first.body)
    const isChained = this.chains && first.isSerial
    let group = [first]
    if (queue.waiting.length > 0 && isMerged) group = this.mergedWith(first, nowMs)
    else if (queue.waiting.length > 0 && isChained) group = this.chainedWith(first, nowMs)
    if (group.length > 1) queue.runWithFirst(group.slice(1))
    if (isChained && (group.length > 1 || first.follows)) {
      queue.chainMax = 2 * Math.min(queue.chainMax, CHAIN_MAX)
      for (const [i, write] of group.entries()) write.follows = group[i - 1] ?? null
    }
    if (isMerged && group.length > 1) this.owner.start(this.carrierOf(group), nowMs)
    else for (const write of group) this.owner.start(write, nowMs)
  }

  /** Returns a call of a chain to its place, after it has reached a node too early. */
  requeue(call: Operation): void {
    const queue = call.queue!
    queue.chainMax = Math.max(2, queue.chainMax - 2)
    queue.running.delete(call)
    queue.wait(call)
    this.review(queue.key)
  }

  /** Rejects a call that has just been finished, with the consequences for its merged group. */
  reject(call: Operation, error: CassioError): void {
    const { carrier, members } = call
    const isAsCalled = carrier === undefined && call.plain?.body.type !== MessageType.GET
    if (members !== undefined) this.rejectMembers(members, error)
    else call.reject(isAsCalled ? error : errorFor(call, error))
    if (carrier === undefined || carrier.isDone) return
    if (error.applied === 'none' && call.mayChange) {
      // The request contains a write that must now never take effect.
      this.owner.finish(carrier)
      this.putBack(carrier.members!, 0)
    } else if (carrier.members!.every(({ isDone }) => isDone)) {
      this.owner.fail(carrier, carrier.failureFrom(error))
    }
  }

  private mergedWith(first: Operation, nowMs: number): Operation[] {
    const { valueBytesMax } = this.owner
    let written = first
    const group = gather(first, first.groupMax, nowMs, (call) => {
      if (call.mode === 'read') return answersRead(written, call)
      written = call
      const { body } = call
      const fits = valueBytesOf(body) <= valueBytesMax
      return fits && isReplaceable(body) && haveEqualTerms(first, call)
    })
    // Full disks and quotas refuse a set but not a delete, so no set is sent in place of a delete.
    const size =
      group.findLastIndex(isDelete) + 1 || group.findLastIndex((call) => call.mayChange) + 1
    return group.slice(0, size)
  }

  private chainedWith(first: Operation, nowMs: number): Operation[] {
    const { valueBytesMax, view } = this.owner
    const { waiting, chainMax } = first.queue!
    const isLong = this.chainsPlainCalls && waiting.length >= BACKLOG_MIN
    const passed = new PassedReads()
    let bytes = 0
    return gather(first, Math.min(chainMax, CHAIN_MAX), nowMs, (call) => {
      if (passed.add(call)) return 'pass'
      if (passed.areAffectedBy(call)) return false
      bytes += valueBytesOf(call.body)
      if (bytes > valueBytesMax) return false
      if (isLong && mayChain(call, view)) chain(call, view!)
      return call.kind === CallKinds.atomicWrite
    })
  }

  /** Makes one request for several calls. Each keeps its own deadline and signal. */
  private carrierOf(members: readonly Operation[]): Operation {
    const last = members.at(-1)!
    const { hash, askedLevel, shape } = last
    const { deadlineMs, timeoutMs } = members.reduce((a, b) =>
      a.deadlineMs > b.deadlineMs ? a : b,
    )
    const [body, startedMs] = [copyOf(last.body), deadlineMs - timeoutMs]
    const resolve = (answer: unknown) => this.answerMembers(members, answer)
    const caller = { resolve, reject: () => {}, signal: undefined }
    const carrier = new Operation(
      body,
      hash,
      askedLevel,
      shape,
      startedMs,
      timeoutMs,
      undefined,
      caller,
    )
    carrier.members = members
    carrier.keyId = last.keyId
    carrier.queue = last.queue
    carrier.binding = last.binding?.copyFor(body)
    carrier.limit = last.limit
    carrier.isInBurst = last.isInBurst
    carrier.traces =
      last.traces &&
      [...new Set(members.flatMap(({ traces }) => traces ?? []))].slice(0, REQUEST_TRACES_MAX)
    for (const member of members) {
      member.carrier = carrier
      member.state = 'merged'
    }
    return carrier
  }

  private answerMembers(members: readonly Operation[], answer: unknown): void {
    let written = members[0]!
    let receipt: unknown
    for (const [i, member] of members.entries()) {
      if (member.mode !== 'read') {
        written = member
        receipt = answerFor(member, members.length - 1 - i, answer)
      }
      if (member.isDone) continue
      this.owner.finish(member)
      member.resolve(member === written ? receipt : valueFor(member, written, receipt))
    }
  }

  private rejectMembers(members: readonly Operation[], error: CassioError): void {
    const isVoid = error.applied === 'none'
    if (isVoid && (error.code === 'CASSIO_INVALID' || error.code === 'CASSIO_VALUE_TOO_LARGE')) {
      // One member may have caused the refusal.
      this.putBack(members, members.length >> 1)
      return
    }
    // If a write may have been applied, a read could see it although the read was called first.
    const reads = members.filter((member) => isVoid && !member.mayChange)
    this.putBack(reads, 0)
    for (const member of members) {
      if (!member.isDone && member.carrier !== undefined) this.owner.fail(member, error)
    }
  }

  /** Returns merged calls to the front of their queue, after their request has had no effect. */
  private putBack(members: readonly Operation[], groupMax: number): void {
    const queue = members[0]?.queue
    if (queue === undefined) return
    for (const member of members) {
      if (!member.isDone) member.state = 'queued'
      member.carrier = undefined
      member.groupMax = groupMax
      queue.running.delete(member)
    }
    queue.waiting.unshift(...members)
    this.review(queue.key)
  }
}

/**
 * Returns `first` and the waiting calls behind it, up to the first that does not join.
 * @param sizeMax 0 for no limit.
 * @param joins 'pass' leaves a call waiting, and lets later ones join.
 */
function gather(
  first: Operation,
  sizeMax: number,
  nowMs: number,
  joins: (call: Operation) => boolean | 'pass',
): Operation[] {
  const queue = first.queue!
  const group = [first]
  if (!joins(first)) return group
  for (const [i, next] of queue.waiting.entries()) {
    if (group.length === sizeMax || i === GROUP_MAX) break
    if (next.isDone) continue
    const verdict = next instanceof Operation && !queue.isGated(next, nowMs) && joins(next)
    if (verdict === false) break
    if (verdict === true) group.push(next as Operation)
  }
  return group
}
