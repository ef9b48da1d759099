import type { Ports } from '@cassiopeia/env'
import type { ClusterView } from '../../connection/cluster-view'
import { valueBytesOf } from '../../keys/values'
import { Alarm } from '../alarm'
import type { Attempt, Operation } from '../operation'
import { ATTEMPT_GRACE_MS } from '../retry-policy'
import { chain, mayChain } from './chained-writes'
import type { DeferredWrites } from './deferred-writes'
import { laneOfKey, laneOfRequest, transactionOf, useOf } from './key-use'
import { CHAIN_MAX, CLAIMED, type Claimant, GIVEN_UP, Hold, KeyLane } from './lane'
import { hasTimestamp, haveEqualTerms, isDelete, isReplaceable } from './merged-writes'

/** The size of the table of lone writes; a power of two, well above the usual writes in flight. */
const SLOTS = 4_096
/** How many waiting calls are considered for one group. */
const GROUP_MAX = 1_024
/** Plain writes join chains, where they cost more, only if this many calls wait. */
const BACKLOG_MIN = 16
/** How long a floor is kept. By then every clock that may assign stamps has passed it. */
const FLOOR_LIFE_MS = 10_000
/**
 * After a jump of its clock, a node's stamps gain up to this much between two readings. A floor
 * that is taken this long after an attempt's end is above its stamp all the same. Adding it to the
 * floor instead would drive the nodes' clocks ahead.
 */
const STAMP_GAIN_MS = 150
/** How long writes wait for a transaction's function, which may itself be waiting for them. */
const FUNCTION_WAIT_MS = 10
/** How long writes wait for a transaction in all, as nodes do for a stuck one. */
const CLAIM_MS_MAX = 1_000

type Lane = KeyLane<Operation, Attempt>

export interface OrderOwner {
  readonly view: ClusterView | undefined
  /** The largest value that the nodes accept. */
  readonly valueBytesMax: number
  readonly pool: { stampFloor(nowMs: number): number }
  start(operation: Operation, nowMs: number): void
  startMerged(members: readonly Operation[], nowMs: number): void
}

/**
 * Makes one client's writes to a key take effect in the order of its calls.
 *
 * 1. A read or write waits in its key's lane until the earlier writes have ended. Nothing waits for
 *    a read. A commit joins the lanes of all its keys in one step, so waits form no cycle.
 * 2. After an unknown outcome, writes also wait for the last attempt's answer or deadline. They
 *    then carry a floor above any stamp of that attempt, so it takes effect before them or never.
 * 3. Waiting writes leave in groups, so a hot key costs few round trips. Plain writes are merged
 *    (`merged-writes`). Atomic calls form a chain, whose order the node keeps (`CallChains`).
 * 4. A transaction claims the keys that it touches. Later writes are parked until it ends.
 *
 * A write that is alone on its key only occupies a slot. It gets a lane when a second call arrives.
 */
export class KeyOrder {
  private readonly slots = new Array<Operation | undefined>(SLOTS).fill(undefined)
  private readonly lanes = new Map<number, Lane>()
  private readonly changed = new Set<Lane>()
  private readonly alarm: Alarm<Lane>
  private queued = 0

  constructor(
    private readonly owner: OrderOwner,
    private readonly deferred: DeferredWrites,
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
  ) {
    this.alarm = new Alarm(ports, (lane) => this.review(lane))
  }

  /** @returns false if the operation must wait until the owner is told to start it. */
  enter(operation: Operation): boolean {
    const use = useOf(operation.body)
    if (use === 'none') return true
    const { view } = this.owner
    const writes = transactionOf(operation.body)?.writes
    if (writes !== undefined) {
      const ids = [...new Set(writes.map(({ key }) => laneOfKey(key, view)))]
      for (const id of ids) this.deferred.begin(id)
      return this.enqueue(operation, ids, true)
    }
    const id = laneOfRequest(operation, view)
    const isClaimed = operation.hold === CLAIMED
    if (isClaimed) operation.hold = undefined
    else if (operation.hold === undefined) this.deferred.begin(id)
    operation.laneId = id
    if (operation.hold === GIVEN_UP) return true
    const lone = this.slots[id & (SLOTS - 1)]
    const isShared = lone?.laneId === id || (this.lanes.size > 0 && this.lanes.has(id))
    if (isShared || (use === 'write' && lone !== undefined))
      return this.enqueue(operation, [id], isClaimed)
    if (use === 'write') this.slots[id & (SLOTS - 1)] = operation
    return true
  }

  /** Returns `known` if it is still the last place in the lane, and otherwise a new place. */
  hold(id: number, known: Hold | undefined): Hold {
    this.deferred.begin(id)
    const lane = this.laneOf(id)
    if (known?.isOpen && known === lane.lastHold) return known
    lane.lastHold = new Hold(() => {
      lane.holder = undefined
      this.review(lane)
    })
    if (lane.claimants.size > 0) this.park(lane, lane.lastHold)
    else lane.queue.push(lane.lastHold)
    this.review(lane)
    return lane.lastHold
  }

  /**
   * Parks later writes of a key. Writes that are parked already go ahead now: this transaction must
   * follow them, and waiting for another transaction could close a cycle.
   */
  claim(wholeKey: Buffer, claimant: Claimant): void {
    const id = laneOfKey(wholeKey, this.owner.view)
    if (claimant.laneIds.has(id)) return
    claimant.laneIds.add(id)
    this.deferred.begin(id)
    const lane = this.laneOf(id)
    if (lane.parked.length > 0) this.unpark(lane)
    lane.claimants.add(claimant)
    lane.lastHold = undefined
  }

  release(claimant: Claimant): void {
    for (const id of claimant.laneIds) {
      const lane = this.lanes.get(id)
      if (lane?.claimants.delete(claimant) && lane.claimants.size === 0) this.unpark(lane)
    }
  }

  leave(operation: Operation): void {
    const { laneId, lanes } = operation
    if (this.slots[laneId & (SLOTS - 1)] === operation) this.slots[laneId & (SLOTS - 1)] = undefined
    if (lanes === undefined) return
    for (const lane of lanes) {
      lane.running.delete(operation)
      this.review(lane)
    }
  }

  /**
   * Called before a write leaves with an unknown outcome.
   * @returns whether a lane awaits the answer to its last attempt, and forgets the attempt later.
   */
  noteUnknown(operation: Operation): boolean {
    const { body, lastSent } = operation
    if (lastSent === undefined || useOf(body) !== 'write') return false
    // A commit's attempt lasts long, but fails anyway once a key that it has read is written.
    const reads = transactionOf(body)?.reads
    const guarded = new Set(reads?.map(({ key }) => laneOfKey(key, this.owner.view)))
    operation.lanes ??= [this.laneOf(operation.laneId)]
    const { lanes } = operation
    const endMs = Math.max(lastSent.deadlineMs, this.ports.clock.monotonicMs())
    for (const lane of lanes) {
      if (!guarded.has(lane.id)) lane.strays.push(lastSent)
      lane.floorUntilMs = Math.max(lane.floorUntilMs, endMs + FLOOR_LIFE_MS)
      lane.floorMs = 0
      lane.needsBarrier ||= operation.isWrite
    }
    return lanes.some(({ id }) => !guarded.has(id))
  }

  /** Called when a write's outcome becomes known after its caller has given up. */
  noteLateSuccess(attempt: Attempt): void {
    for (const lane of attempt.operation.lanes!) {
      lane.strays = lane.strays.filter((each) => each !== attempt)
      this.review(lane)
    }
  }

  /** Called when the life of a stray attempt may have become shorter. */
  reviewLanesOf({ lanes = [] }: Operation): void {
    for (const lane of lanes) this.review(lane)
  }

  /** The time that the operation's stamp or ballot must exceed; usually 0. */
  floorOf({ lanes, laneId, hold }: Operation, nowMs: number): number {
    const lane = hold === GIVEN_UP ? this.lanes.get(laneId) : lanes?.[0]
    if (lane === undefined || nowMs >= lane.floorUntilMs || lane.strays.length > 0) return 0
    // A new floor for each write would drive the nodes' clocks ahead.
    lane.floorMs ||= this.owner.pool.stampFloor(nowMs)
    return lane.floorMs
  }

  /** The keys on which a write that cannot carry a floor needs a barrier first. */
  barriersFor(operation: Operation): { readonly key: Buffer; readonly lane: Lane }[] {
    const { body, lanes, isWrite, isSerial } = operation
    if (isWrite || isSerial || useOf(body) !== 'write') return []
    if (!lanes!.some((lane) => lane.needsBarrier)) return []
    const all = transactionOf(body)?.writes.map(({ key }) => ({
      key,
      lane: this.lanes.get(laneOfKey(key, this.owner.view))!,
    })) ?? [{ key: operation.routedKey!, lane: lanes![0]! }]
    return all.filter(({ lane }) => lane?.needsBarrier)
  }

  /** Starts a waiting read ahead of its turn, unless it is parked. */
  startEarly(read: Operation, nowMs: number): void {
    const { queue } = read.lanes![0]!
    const at = queue.indexOf(read)
    if (at < 0) return
    queue.splice(at, 1)
    this.owner.start(read, nowMs)
  }

  /** Returns a call of a chain to its place, after it has reached a node too early. */
  requeue(operation: Operation): void {
    const lane = operation.lanes![0]!
    const at = lane.queue.findIndex(
      (each) => each instanceof Hold || each.number > operation.number,
    )
    lane.queue.splice(at < 0 ? lane.queue.length : at, 0, operation)
    lane.chainMax = Math.max(2, lane.chainMax - 2)
    this.leave(operation)
  }

  /** Returns merged writes to the front of their lane, after their request has had no effect. */
  putBack(members: readonly Operation[], groupMax: number): void {
    const lane = members[0]!.lanes![0]!
    for (const member of members) {
      member.carrier = undefined
      member.groupMax = groupMax
      lane.running.delete(member)
    }
    lane.queue.unshift(...members)
    this.review(lane)
  }

  /** Resolves when the writes that have entered so far have ended, with all their attempts. */
  writesEnded(): Promise<unknown> {
    const ids = new Set<number>()
    for (const { id, running, queue, parked, strays, holder } of this.lanes.values())
      if (holder || running.size + queue.length + parked.length + strays.length > 0) ids.add(id)
    for (const lone of this.slots) if (lone !== undefined) ids.add(lone.laneId)
    return Promise.all(
      [...ids].map((id) => {
        const hold = this.hold(id, undefined)
        hold.isOpen = false
        return hold.granted.then(hold.release)
      }),
    )
  }

  close(): void {
    this.alarm.close()
  }

  private laneOf(id: number): Lane {
    const known = this.lanes.get(id)
    if (known !== undefined) return known
    const lane: Lane = new KeyLane(id)
    this.lanes.set(id, lane)
    const lone = this.slots[id & (SLOTS - 1)]
    if (lone?.laneId === id) {
      lone.lanes = [lane]
      lane.running.add(lone)
    }
    return lane
  }

  private enqueue(operation: Operation, ids: readonly number[], isClaimed: boolean): boolean {
    const lanes = ids.map((id) => this.laneOf(id))
    const isWrite = useOf(operation.body) === 'write'
    const isHolder = operation.hold !== undefined
    operation.lanes = lanes
    operation.number = this.queued++
    const mayStart = lanes.every(
      (lane) => admits(lane, operation) && (isHolder || mayPassQueue(lane, operation)),
    )
    const first = lanes[0]!
    if (!isClaimed && !isHolder && (isWrite ? first.claimants.size : first.parked.length) > 0) {
      first.lastHold = undefined
      this.park(first, operation)
      return false
    }
    for (const lane of lanes) {
      if (isWrite && !isHolder) lane.lastHold = undefined
      if (!mayStart) lane.queue[isHolder ? 'unshift' : 'push'](operation)
      else if (isWrite) lane.running.add(operation)
    }
    return mayStart
  }

  private park(lane: Lane, call: Operation | Hold): void {
    if (lane.parked.push(call) > 1) return
    lane.parkedSinceMs = this.ports.clock.monotonicMs()
    this.review(lane)
  }

  private unpark(lane: Lane): void {
    lane.claimants.clear()
    for (const call of lane.parked.splice(0)) lane.queue.push(call)
    this.review(lane)
  }

  /** Advances the lane in a microtask, when all calls that end together have left. */
  private review(lane: Lane): void {
    if (this.changed.size === 0) void Promise.resolve().then(this.advanceAll)
    this.changed.add(lane)
  }

  private readonly advanceAll = (): void => {
    const nowMs = this.ports.clock.monotonicMs()
    for (const lane of this.changed) {
      this.changed.delete(lane)
      if (this.lanes.get(lane.id) === lane) this.advance(lane, nowMs)
    }
  }

  private advance(lane: Lane, nowMs: number): void {
    const { queue, running, parked, claimants } = lane
    if (parked.length > 0 && isClaimOver(lane, nowMs)) this.unpark(lane)
    if (nowMs >= quietAtMs(lane)) {
      for (const stray of lane.strays.splice(0)) stray.connection.forget(stray)
    }
    for (let next = queue[0]; next !== undefined; next = queue[0]) {
      if (next instanceof Hold) {
        if (running.size + lane.strays.length > 0 || lane.holder !== undefined) break
        queue.shift()
        lane.holder = next
        next.grant()
      } else if (next.isDone) queue.shift()
      else if (next.lanes!.every((each) => each.queue[0] === next && admits(each, next))) {
        for (const each of next.lanes!) each.queue.shift()
        if (useOf(next.body) === 'read') this.owner.start(next, nowMs)
        else this.startWrites(lane, next, nowMs)
      } else break
    }
    if (parked.length > 0) this.alarm.set(lane, nowMs + FUNCTION_WAIT_MS, nowMs)
    else if (lane.strays.length > 0) this.alarm.set(lane, quietAtMs(lane), nowMs)
    else if (nowMs < lane.floorUntilMs) this.alarm.set(lane, lane.floorUntilMs, nowMs)
    else if (running.size + queue.length + claimants.size === 0 && lane.holder === undefined) {
      this.alarm.cancel(lane)
      this.lanes.delete(lane.id)
    }
  }

  private startWrites(lane: Lane, first: Operation, nowMs: number): void {
    const { valueBytesMax, view } = this.owner
    const isLong = lane.queue.length >= BACKLOG_MIN
    const isMerged = isReplaceable(first.body)
    const sizeMax = first.isSerial ? Math.min(lane.chainMax, CHAIN_MAX) : first.groupMax
    let bytes = 0
    const group = takeGroup(lane, first, sizeMax, (write) => {
      const { body, hold } = write
      bytes = valueBytesOf(body) + (first.isSerial ? bytes : 0)
      if (bytes > valueBytesMax) return false
      if (isMerged) return isReplaceable(body) && haveEqualTerms(first, write)
      // Writes with a `timestamp` have the same result in any order.
      if (!first.isSerial) return hasTimestamp(body)
      if (isLong && mayChain(write, view)) chain(write, view!)
      return write.isSerial && hold === undefined
    })
    for (const write of group) for (const each of write.lanes!) each.running.add(write)
    if (first.isSerial && (group.length > 1 || first.follows)) {
      lane.chainMax = 2 * sizeMax
      for (const [i, write] of group.entries()) write.follows = group[i - 1] ?? null
    }
    if (isMerged && group.length > 1) this.owner.startMerged(group, nowMs)
    else for (const write of group) this.owner.start(write, nowMs)
  }
}

function isClaimOver({ claimants, parkedSinceMs }: Lane, nowMs: number): boolean {
  if (nowMs >= parkedSinceMs + CLAIM_MS_MAX) return true
  if (nowMs < parkedSinceMs + FUNCTION_WAIT_MS) return false
  return [...claimants].some(({ busySinceMs }) => nowMs >= busySinceMs + FUNCTION_WAIT_MS)
}

function admits({ running, holder, strays }: Lane, { hold, body, number }: Operation): boolean {
  if (holder !== hold || (strays.length > 0 && useOf(body) !== 'read')) return false
  if (running.size === 0) return true
  // A write with a `timestamp` does not wait for others that have one. It would only get older, and
  // a Paxos round could supersede it meanwhile. If one running write has a `timestamp`, all have.
  const [earlier] = running
  if (!hasTimestamp(earlier!.body)) return false
  // A read does not wait for the writes that have passed it, which might never end.
  return hasTimestamp(body) || (useOf(body) === 'read' && number < earlier!.number)
}

/** Only a write with a `timestamp` passes waiting calls, and only reads. */
function mayPassQueue({ queue }: Lane, { body }: Operation): boolean {
  if (queue.length === 0) return true
  if (queue.length > GROUP_MAX || !hasTimestamp(body)) return false
  return queue.every((call) => !(call instanceof Hold) && useOf(call.body) === 'read')
}

function quietAtMs({ strays }: Lane): number {
  return Math.max(...strays.map(({ deadlineMs }) => deadlineMs)) + ATTEMPT_GRACE_MS + STAMP_GAIN_MS
}

/** Removes the writes that go with `first` from the queue. Reads stay, and follow the group. */
function takeGroup(
  lane: Lane,
  first: Operation,
  sizeMax: number,
  joins: (write: Operation) => boolean,
): Operation[] {
  const { queue } = lane
  const group = [first]
  if (queue.length === 0 || !joins(first)) return group
  const skipped: Operation[] = []
  let count = 0
  for (const next of queue) {
    if (next instanceof Hold || count === GROUP_MAX || group.length === sizeMax) break
    if (next.isDone || useOf(next.body) === 'read') skipped.push(next)
    else if (joins(next)) group.push(next)
    else break
    count += 1
  }
  // Full disks and quotas refuse a set but not a delete, so no set is sent in place of a delete.
  const size = group.findLastIndex(isDelete) + 1
  if (size > 0 && size < group.length) return takeGroup(lane, first, size, joins)
  queue.splice(0, count, ...skipped)
  return group
}
