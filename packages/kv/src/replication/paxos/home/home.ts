import { forEachLimited, sleep, type Timers } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  asUnknown,
  CassioError,
  CELL_STAMP_AT,
  type ConsistencyCode,
  ConsistencyLevel,
  cellKey,
  isHomeIn,
  KeySet,
  keyspaceNumber,
  precedenceOf,
  type Scheme,
  type StampText,
  stampText,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { PeerLink } from '../../../base/transport/peer-link'
import type { ClusterView, Row } from '../../../cluster/topology/cluster-view'
import { seatsAmong } from '../../../cluster/topology/row-levels'
import type { Hints } from '../../hints/hints'
import { PlainGuard } from '../../replica/plain-guard'
import type { PaxosTuning } from '../common/paxos-tuning'
import type { Task } from '../operations/advance'
import type { HomeAcceptors } from '../proposer/acceptor-set'
import { ContendedKeyLocks } from '../proposer/contended-key-locks'
import { roundQuorumOf } from '../proposer/round-quorum'
import type { StepSender } from '../steps/step-sender'
import { TripTimes } from '../steps/trip-times'
import { CellSpreader } from './cell-spreader'
import { DecidedCells } from './decided-cells'
import {
  type CarriedCells,
  changedIn,
  type ForwardedMethod,
  type HomeAnswer,
  type HomeCall,
  parseHomeAnswer,
  parseHomeCall,
} from './home-call'
import {
  acceptorsOf,
  countsOutside,
  outsideQuorumOf,
  quorumAmong,
  reachesOutside,
} from './home-replicas'
import { OutsideReplicas } from './outside-replicas'
import { UndeclaredKeys } from './undeclared-keys'

/**
 * Atomic operations in a cluster with datacenters. Only the replicas in a key's home datacenters
 * take part in Paxos rounds (`home-replicas.ts`). The replicas outside the home get decided cells
 * (`cell-spreader.ts`). At the LOCAL consistency levels these replicas also acknowledge plain
 * writes that the home has not seen yet, and answer reads without the home. Three rules keep a
 * client's plain and atomic operations in order:
 *
 * 1. Before an atomic operation, the client's node reads the keys at the client's level, and sends
 *    the newest plain cells along. The home applies each such cell first, if it is newer than the
 *    key's last change (`Task.plain`). Otherwise `SET` and then `EXPIRE` would find no key.
 *    `undeclared-keys.ts` does the same for the keys that a script finds as it runs.
 * 2. The decided cells come back with the answer, and are stored at the client's level before the
 *    client gets the answer. Otherwise `GET` after `INCR` would return the old number.
 * 3. A replica outside the home refuses an atomic cell that would overwrite a plain write which is
 *    newer than the cell's last change. It sends that write to the home (`plain-guard.ts`).
 *    Otherwise even a refused `SETNX` of any other client would undo the write.
 *
 * A node outside the home forwards an operation whole (`home-call.ts`), so the operation crosses
 * the link between the datacenters once. An operation that is a closure on this node cannot be
 * forwarded. The node then runs the rounds itself, under the same rules, and each phase crosses the
 * link.
 *
 * @see docs/internals/datacenters.md
 */

/** The part of `SerialService` that `Home` uses. */
interface Rounds {
  run(
    key: Buffer,
    operation: Task['run'],
    deadlineMs: number,
    options: { readonly mayRepeat: boolean } | { readonly plain: Buffer },
  ): Promise<unknown>
  lookUpCell(
    key: Buffer,
    deadlineMs: number,
  ): Promise<{ readonly cell: Buffer | undefined } | undefined>
  readonly forwarder: {
    leaderOf(key: Buffer): PeerLink | undefined
    meetingNodeFor(scope: HomeScope): PeerLink | undefined
  }
  newToken(): StampText
}

export interface HomeParts {
  readonly serial: Rounds
  readonly view: () => ClusterView
  readonly store: CellStore
  readonly sender: Pick<StepSender, 'acceptorAt'>
  readonly calls: Pick<PeerCalls, 'call'>
  readonly hints: Pick<Hints, 'keep'>
  readonly counters: { forwardedHome: number }
  readonly timers: Timers
  readonly time: { readonly nowMs: number; refresh(): number }
  readonly tuning: PaxosTuning
}

/** What the three rules need to know about an atomic operation. */
export interface HomeRequest<Result> {
  readonly keys: readonly Buffer[]
  /** The keyspace in which a script without declared keys runs. By default 0. */
  readonly keyspaceId?: number | undefined
  /** The client's level for plain requests. LOCAL_QUORUM if it is unknown. */
  readonly level?: ConsistencyCode | undefined
  /** The operation began as a plain request, so the guarantees of `level` must still hold. */
  readonly isPlain?: boolean
  readonly deadlineMs: number
  /** An earlier attempt may have taken effect. */
  readonly isRepeat?: boolean | undefined
  /** Returns the keys that the operation has changed, which may be more than `keys`. */
  readonly changedBy?: ((result: Result) => Iterable<Buffer>) | undefined
  /** Another node may run the rounds, so the last cells that this node has decided may be stale. */
  readonly mayRunElsewhere?: boolean
}

/** The keys, or else the keyspace, that determine an operation's home. */
export type HomeScope = Pick<HomeRequest<unknown>, 'keys' | 'keyspaceId'>

/** Cells beyond this size travel in calls of their own, so that each message fits into a frame. */
const CELL_BYTES_MAX = 1024 * 1024
/** The most rescues at a time. A rescue sends a plain cell to the home, under rule 3. */
const RESCUES_MAX = 1_024
/**
 * Limits on the operations that wait for another datacenter. They need their own limits, because
 * admission control (`RequestGate`) does not count them. If it did, they would crowd out local
 * requests when a link is cut, until the cut is noticed.
 */
const REQUESTS_MAX = 4_096
const SENT_BYTES_MAX = 32 * 1024 * 1024
/** Rule 2 fetches this many cells of an operation at a time, if the answer has not brought them. */
const FETCHES_MAX = 16
const RESCUE_MS = 5_000
const MAP_POLL_MS = 10
/**
 * How long a transaction waits for another datacenter's replicas of its undeclared keys, besides
 * two round trips. The home's transactions on the same keys wait too, and a cut must not use up
 * their time.
 */
const UNDECLARED_MS = 1_000

export class Home {
  readonly trips: TripTimes = new TripTimes()
  readonly contendedLocks: ContendedKeyLocks
  readonly guard: PlainGuard
  readonly spreader: CellSpreader
  readonly decided = new DecidedCells()
  private readonly outside: OutsideReplicas
  /** The keys that rule 3 is taking to the home, as latin1. */
  private readonly rescuing = new KeySet()
  /** The number of transactions that wait in `ForwardedTransactions` behind an earlier one. */
  queued = 0
  private requests = 0
  private sentBytes = 0
  private closed = false

  constructor(private readonly parts: HomeParts) {
    const { view, store, sender, hints, timers, time, tuning } = parts
    const acceptorAt = (view: ClusterView, seat: number) => sender.acceptorAt(view, seat)
    this.contendedLocks = new ContendedKeyLocks({
      isWide: (key) => this.isWide(key),
      giverFor: (keys) => parts.serial.forwarder.meetingNodeFor({ keys }),
      isLive: (nodeId) => view().isLive(view().seatOf(nodeId)),
      newId: () => parts.serial.newToken(),
      tripMs: () => this.trips.longestMs(view()),
      calls: parts.calls,
      timers,
      time,
    })
    this.spreader = new CellSpreader({ view, acceptorAt, hints, timers, time, tuning })
    this.outside = new OutsideReplicas({
      view,
      acceptorAt,
      decideAgain: (key, deadlineMs) => this.decideAgain(key, deadlineMs),
      timers,
      time,
      isClosed: () => this.closed,
    })
    this.guard = new PlainGuard({
      store,
      covers: (partition) => countsOutside(view().rowOf(partition).scheme, view().ownDatacenter),
      onKept: (plain) => timers.soon(() => void this.rescue(plain)),
    })
  }

  /** The number of operations and cells that are on their way. */
  get inFlight(): number {
    return this.requests + this.spreader.size
  }

  /** The number of clients' operations that wait for another datacenter. */
  get waiting(): number {
    return this.requests + this.queued
  }

  /** Whether this node is outside the home of a key. */
  isAway(key: Buffer): boolean {
    return !isHomeIn(this.rowOf(key).scheme, this.parts.view().ownDatacenter)
  }

  /** Like `isAway`, for any of the keys. Without declared keys, the keyspace decides. */
  isAnyAway(scope: HomeScope): boolean {
    return scope.keys.length === 0
      ? !isHomeIn(this.schemeOf(scope), this.parts.view().ownDatacenter)
      : scope.keys.some((key) => this.isAway(key))
  }

  /** Whether this node is outside the home of every key. */
  areAllAway(scope: HomeScope): boolean {
    return this.isAnyAway(scope) && scope.keys.every((key) => this.isAway(key))
  }

  /** Returns the scheme (replicas by datacenter) of the lowest key, or else of the keyspace. */
  schemeOf({ keys, keyspaceId = 0 }: HomeScope): Scheme | undefined {
    if (keys.length > 0) return this.rowOf(lowestOf(keys)).scheme
    const view = this.parts.view()
    return view.rowOf(keyspaceNumber(keyspaceId) << view.table.partitionBits).scheme
  }

  /** Whether the home of a key has several datacenters. */
  isWide(key: Buffer): boolean {
    return (this.rowOf(key).scheme?.filter(({ isHome }) => isHome).length ?? 0) > 1
  }

  /**
   * Returns the node that should carry out a change of these keys: the leader (first live replica
   * in the home) of the lowest key. Undefined if this node should. If the home has several
   * datacenters, changes go to the leader even without contention, because a few colliding rounds
   * there use up a client's whole timeout.
   */
  leaderFor(keys: readonly Buffer[]): PeerLink | undefined {
    if (keys.length === 0) return undefined
    const lowest = lowestOf(keys)
    const isFar = this.isWide(lowest) || this.areAllAway({ keys })
    return isFar ? this.parts.serial.forwarder.leaderOf(lowest) : undefined
  }

  /** Whether this node takes part in the rounds of a partition. */
  isAcceptor(view: ClusterView, partition: number): boolean {
    const row = view.rowOf(partition)
    return seatsAmong(row, acceptorsOf(view, row)).includes(view.ownIndex)
  }

  /**
   * Returns the replicas to ask for a partition: those that take part in rounds, plus those that
   * `level` needs. The returned quorum is that of `level`.
   */
  acceptorsOf(view: ClusterView, partition: number, level: ConsistencyCode): HomeAcceptors {
    const row = view.rowOf(partition)
    const { joint } = roundQuorumOf(view, row, level)
    const seats = seatsAmong(row, acceptorsOf(view, row) | joint.replicas)
    const quorum = quorumAmong(row, joint, seats)
    const onDecided = (cell: Buffer, parent: StampText) => {
      if (seats.length < row.targets.length) this.spreader.add(partition, cell, parent)
    }
    if (!seats.some((seat) => view.isRemote(seat))) return { seats, quorum, onDecided }
    const tripMs = this.trips.quorumMs(view, seats, quorum)
    const tripMsOf = (seat: number) => this.trips.tripMs(view, seat)
    return { seats, quorum, onDecided, far: { tripMs, tripMsOf } }
  }

  /** Whether a level needs replicas of a key that take no part in rounds. */
  reachesOutside(key: Buffer, level: ConsistencyCode): boolean {
    return outsideQuorumOf(this.parts.view(), this.rowOf(key), level) !== undefined
  }

  /** Returns rule 1 for the other keys of a transaction whose client is at LOCAL_QUORUM. */
  undeclaredKeys(declared: readonly Buffer[], datacenter: string): UndeclaredKeys {
    const { view, time } = this.parts
    const level = ConsistencyLevel.LOCAL_QUORUM
    return new UndeclaredKeys(declared, {
      isOutside: (key) => outsideQuorumOf(view(), this.rowOf(key), level, datacenter) !== undefined,
      newestPlain: (key, deadlineMs) => {
        const remoteMs = time.nowMs + UNDECLARED_MS + 2 * this.trips.longestMs(view())
        const isRemote = datacenter !== view().ownDatacenter
        const untilMs = isRemote ? Math.min(deadlineMs, remoteMs) : deadlineMs
        return this.outside.newestPlain(key, level, untilMs, datacenter)
      },
      applyPlain: (plain, deadlineMs) => this.applyPlain(plain, deadlineMs),
    })
  }

  /** See `OutsideReplicas`. Never rejects. */
  hasAtomicChange(key: Buffer, since: StampText, deadlineMs: number): Promise<boolean> {
    return this.outside.hasAtomicChange(key, since, deadlineMs)
  }

  /** Whether `run` reads replicas outside the home, under rule 1, before it begins its work. */
  readsOutsideFirst(homeRequest: HomeRequest<never>): boolean {
    const level = levelOf(homeRequest)
    return reachesOutside(level) && homeRequest.keys.some((key) => this.reachesOutside(key, level))
  }

  /** Runs `work`, whose rounds this node coordinates. @throws its errors; CassioError. */
  run<Result>(homeRequest: HomeRequest<Result>, work: () => Promise<Result>): Promise<Result> {
    const { keys, changedBy, deadlineMs } = homeRequest
    const level = levelOf(homeRequest)
    if (!reachesOutside(level)) return work()
    const isOutside = (key: Buffer) => this.reachesOutside(key, level)
    if (this.readsOutsideFirst(homeRequest)) {
      return this.runFromOutside(homeRequest, (carried) =>
        this.carryOut(carried, homeRequest, work),
      )
    }
    // Rule 2 may apply after all: a script may have changed keys that it has not declared, or this
    // datacenter may have begun to serve the LOCAL levels meanwhile.
    return work().then(async (result) => {
      const outside = [...keys, ...(changedBy?.(result) ?? [])].filter(isOutside)
      if (outside.length > 0) await this.storeDecided(outside, level, deadlineMs).catch(inDoubt)
      return result
    })
  }

  /**
   * Runs an operation from a node outside the home, and does that node's part of rules 1 and 2.
   * @param travel Carries the operation out, through `send` or `carryOut`. It is called again if
   * the answer says that this node's cluster map was too old (`isMapOld`).
   * @throws the errors of `travel`; CassioError.
   */
  async runFromOutside<Result>(
    homeRequest: HomeRequest<Result>,
    travel: (carried: CarriedCells) => Promise<HomeAnswer<Result>>,
  ): Promise<Result> {
    const { keys, deadlineMs, isRepeat } = homeRequest
    const level = levelOf(homeRequest)
    if (this.requests >= REQUESTS_MAX) throw overloaded(isRepeat)
    this.requests += 1
    try {
      for (let mayBeDone = isRepeat === true; ; mayBeDone = true) {
        const { epoch } = this.parts.view().map
        const found = await Promise.all(
          keys.map((key) => this.outside.newestPlain(key, level, deadlineMs)),
        ).catch((error) => (mayBeDone ? inDoubt(error) : Promise.reject(error)))
        const plain = found.filter((cell) => cell !== undefined)
        const answer = await travel({ plain, keys, epoch, wantsCells: reachesOutside(level) })
        await this.storeOutside(answer, level, deadlineMs).catch(inDoubt)
        if (answer.isMapOld !== true) return answer.result
      }
    } finally {
      this.requests -= 1
    }
  }

  /**
   * Sends an operation to a node of the home.
   * @param bytes Roughly the size of `params`.
   * @throws CassioError as `PeerCalls.call`.
   */
  async send(
    node: PeerLink,
    call: CarriedCells & { readonly method: ForwardedMethod; readonly params: unknown },
    bytes: number,
    deadlineMs: number,
  ): Promise<HomeAnswer> {
    this.parts.counters.forwardedHome += 1
    const [along, ahead] = fitting(call.plain, CELL_BYTES_MAX - bytes)
    if (this.sentBytes >= SENT_BYTES_MAX) throw overloaded(isRepeatIn(call))
    const allBytes = call.plain.reduce((sum, { length }) => sum + length, bytes)
    this.sentBytes += allBytes
    try {
      for (const cell of ahead) await this.ask(node, onlyPlain(cell), deadlineMs)
      return await this.ask(node, { ...call, plain: along }, deadlineMs)
    } finally {
      this.sentBytes -= allBytes
    }
  }

  /** The home's side: applies the plain cells, runs `work`, and collects the decided cells. */
  async carryOut<Result>(
    { plain, keys, wantsCells, epoch }: CarriedCells,
    { deadlineMs, isRepeat, changedBy, mayRunElsewhere = false }: Omit<HomeRequest<Result>, 'keys'>,
    work: () => Promise<Result>,
  ): Promise<HomeAnswer<Result>> {
    // The sender's cluster map is too old. Under the newer map, the sender's datacenter may hold
    // writes that the sender has not read for rule 1.
    if (wantsCells && this.versionOf(keys) > epoch) {
      const version = this.versionOf(keys)
      return { result: null as Result, cells: [], left: [], version, isMapOld: true }
    }
    await Promise.all(plain.map((cell) => this.applyPlain(cell, deadlineMs))).catch((error) => {
      // The error is about a plain cell. It says nothing about whether this operation was applied.
      const applied = isRepeat === true ? 'unknown' : 'none'
      throw new CassioError(error.code, error.message, { causes: error.causes, applied })
    })
    const [result, seen] = await this.decided.during(wantsCells ? keys : [], work)
    const known = new KeySet(keys.map((key) => key.toString('latin1')))
    const changed = wantsCells ? [...(changedBy?.(result) ?? [])] : []
    const more = changed.filter((key) => !known.has(key.toString('latin1')))
    const cells = await Promise.all([
      ...seen.map(({ key, isSeen, cell }) =>
        isSeen && !mayRunElsewhere ? cell : this.decidedCell(key, deadlineMs),
      ),
      ...more.map((key) => this.decidedCell(key, deadlineMs)),
    ]).catch(inDoubt)
    const version = this.versionOf([...keys, ...more])
    return { result, cells: cells.filter((cell) => cell !== undefined), left: [], version }
  }

  /**
   * Serves the call 'at-home'.
   * @param answer Serves the forwarded call inside it.
   * @param nextNode Returns the node that should serve the call instead, if its keys are contended.
   */
  async answer(
    params: unknown,
    deadlineMs: number,
    answer: (method: ForwardedMethod, params: unknown) => Promise<unknown>,
    nextNode: (keys: readonly Buffer[]) => PeerLink | undefined,
  ): Promise<HomeAnswer> {
    const call = parseHomeCall(params)
    const { method } = call
    const mayPass = call.isPassedOn !== true && (method === 'resp' || method === 'transaction')
    const next = mayPass ? nextNode(call.keys) : undefined
    if (next !== undefined) return this.ask(next, { ...call, isPassedOn: true }, deadlineMs)
    const work = async () => (method === undefined ? null : answer(method, call.params))
    const isRepeat = isRepeatIn(call)
    const done = await this.carryOut(call, { deadlineMs, isRepeat, changedBy: changedIn }, work)
    const [cells, left] = fitting(done.cells, CELL_BYTES_MAX)
    return { ...done, cells, left: left.map((cell) => cellKey(cell, 0)) }
  }

  /**
   * Returns the key's latest decided cell: no cell that was decided before this call is newer.
   * Undefined if the key has none. @throws CassioError as `SerialService.run`.
   */
  private async decidedCell(key: Buffer, deadlineMs: number): Promise<Buffer | undefined> {
    const agreed = await this.parts.serial.lookUpCell(key, deadlineMs)
    return agreed === undefined ? this.decideAgain(key, deadlineMs) : agreed.cell
  }

  close(): void {
    this.closed = true
    this.contendedLocks.close()
    this.spreader.close()
  }

  /**
   * Runs an empty round, which finishes any open round, and returns the decided cell.
   * @throws CassioError as `SerialService.run`.
   */
  async decideAgain(key: Buffer, deadlineMs: number): Promise<Buffer> {
    const options = { mayRepeat: true, comesBack: false, seesLocks: true }
    const work = () => this.parts.serial.run(key, () => ({ result: null }), deadlineMs, options)
    const [, [seen]] = await this.decided.during([key], work)
    if (seen!.newest !== undefined) return seen!.newest
    throw new CassioError('CASSIO_OVERLOADED', 'a transaction must end before the key is written')
  }

  /** The home's part of rule 1. Usually the write has already arrived by normal replication. */
  private async applyPlain(plain: Buffer, deadlineMs: number): Promise<void> {
    const { serial } = this.parts
    const key = cellKey(plain, 0)
    const stamp = stampText(plain, CELL_STAMP_AT)
    const agreed = (await serial.lookUpCell(key, deadlineMs))?.cell
    if (agreed !== undefined && precedenceOf(agreed, 0) >= stamp) return
    await serial.run(key, () => ({ result: null }), deadlineMs, { plain })
  }

  /** This node's part of rule 2. */
  private async storeOutside(answer: HomeAnswer, level: ConsistencyCode, deadlineMs: number) {
    if (!reachesOutside(level)) return
    const { view, timers, time } = this.parts
    // Wait for the home's map: under it, this datacenter may have begun to serve LOCAL levels.
    while (view().map.epoch < answer.version) {
      if (this.closed || time.refresh() >= deadlineMs) {
        throw new CassioError('CASSIO_TIMEOUT', "this node does not have the home's map yet")
      }
      await sleep(timers, MAP_POLL_MS)
    }
    await Promise.all(answer.cells.map((cell) => this.outside.store(cell, level, deadlineMs)))
    await this.storeDecided(answer.left, level, deadlineMs)
  }

  /** Fetches decided cells from the home, and stores them at a level. */
  private async storeDecided(keys: readonly Buffer[], level: ConsistencyCode, deadlineMs: number) {
    const [error] = await forEachLimited(keys.values(), FETCHES_MAX, async (key) => {
      const cell = await this.decidedCell(key, deadlineMs)
      if (cell !== undefined) await this.outside.store(cell, level, deadlineMs)
    })
    if (error !== undefined) throw error
  }

  /**
   * The second half of rule 3: takes a plain cell to the home. If that fails, the next hint or
   * repair finds the conflict again.
   */
  private async rescue(plain: Buffer): Promise<void> {
    const { serial, time } = this.parts
    const key = cellKey(plain, 0)
    const name = key.toString('latin1')
    if (this.closed || this.rescuing.has(name) || this.rescuing.size >= RESCUES_MAX) return
    this.rescuing.add(name)
    const deadlineMs = time.refresh() + RESCUE_MS
    const leader = serial.forwarder.leaderOf(key)
    const taken = leader
      ? this.ask(leader, onlyPlain(plain), deadlineMs)
      : this.applyPlain(plain, deadlineMs)
    await taken.catch(() => {})
    this.rescuing.delete(name)
  }

  private async ask(node: PeerLink, call: HomeCall, deadlineMs: number): Promise<HomeAnswer> {
    const { calls, time } = this.parts
    const leftMs = Math.max(1, deadlineMs - time.refresh())
    return parseHomeAnswer(await calls.call(node, 'at-home', call, leftMs))
  }

  private versionOf(keys: readonly Buffer[]): number {
    return keys.reduce((highest, key) => Math.max(highest, this.rowOf(key).version), 0)
  }

  private rowOf(key: Buffer): Row {
    const view = this.parts.view()
    return view.rowOf(partitionOfKey(key, view.table.partitionBits))
  }
}

/**
 * Returns the level for rules 1 and 2. Clients at EACH_QUORUM need neither rule, because their
 * reads and writes include the home. So their atomic operations go on while another datacenter is
 * down.
 */
function levelOf({
  level,
  isPlain,
}: Pick<HomeRequest<unknown>, 'level' | 'isPlain'>): ConsistencyCode {
  const { LOCAL_ONE, LOCAL_QUORUM, QUORUM } = ConsistencyLevel
  if (level === undefined) return LOCAL_QUORUM
  return isPlain === true || level === LOCAL_QUORUM || level === LOCAL_ONE ? level : QUORUM
}

function lowestOf(keys: readonly Buffer[]): Buffer {
  return keys.reduce((low, key) => (key.compare(low) < 0 ? key : low))
}

function isRepeatIn({ params }: HomeCall): boolean {
  return (params as { readonly isRepeat?: unknown } | undefined)?.isRepeat === true
}

function overloaded(isRepeat: boolean | undefined): CassioError {
  const applied = isRepeat === true ? 'unknown' : 'none'
  return new CassioError('CASSIO_OVERLOADED', 'too many operations wait for the home', { applied })
}

function onlyPlain(cell: Buffer): HomeCall {
  return { plain: [cell], keys: [], wantsCells: false, epoch: 0 }
}

/** Returns the cells that fit into `bytesMax`, and the others. */
function fitting(cells: readonly Buffer[], bytesMax: number): [Buffer[], Buffer[]] {
  const parted: [Buffer[], Buffer[]] = [[], []]
  let bytes = 0
  for (const cell of cells) {
    const fits = bytes + cell.length <= bytesMax
    if (fits) bytes += cell.length
    parted[fits ? 0 : 1].push(cell)
  }
  return parted
}

function inDoubt(error: CassioError): never {
  throw asUnknown(error)
}
