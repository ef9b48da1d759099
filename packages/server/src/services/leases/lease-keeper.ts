import type { Logger, Random, RepeatedLines, Timer, Timers, TimeSkips } from '@cassiopeia/env'
import { ConcurrencyLimit } from '@cassiopeia/env'
import type { KeyState } from '@cassiopeia/kv'
import {
  LEASE_CALL_MS_MAX,
  type LeaseRecord,
  type Moment,
  type StampText,
  stampMs,
} from '@cassiopeia/protocol'
import type { KeySweeper } from './key-sweeper'
import { LeaseExpiry, type Liveness } from './lease-expiry'
import type { LeaseLimit } from './lease-limit'
import { keyCountOf, LEADER_KEY, STANDBY_KEY, withEnded } from './lease-record'
import { bytesValue, type LeaseStore, RecordFinder } from './lease-store'

export interface LeaseKeeperPorts {
  readonly timers: Timers
  readonly random: Random
  readonly logger: Logger
  readonly repeatedLines: RepeatedLines
  readonly skips?: TimeSkips | undefined
}

/** A session: one period in which a lease is held. Its keys are read only when needed. */
interface TrackedSession {
  readonly name: string
  readonly fence: Moment
  /** Set while the session is held. */
  liveness: Liveness | undefined
  /** When the keeper learnt that the session has ended or was replaced by a new session. */
  endedAtMs: number
  /** For a replaced session: since when its successor has been able to write all its keys. */
  writableSinceMs?: number | undefined
  /** Whether the session's keys wait for a successor to write them again. */
  isReplaced: boolean
  /** Whether this keeper has begun (`isBegun`) and finished (`isSwept`) the first sweep. */
  isBegun: boolean
  isSwept: boolean
  /** When its next step is due; Infinity during a step. */
  dueMs: number
}

const TICK_MS = 250
const OWN_HEARTBEAT_MS = 1_000
/** How often the keeper polls for new and changed lease records. */
const POLL_MS = 2_000
const CALL_MS = 1_500
const RETRY_MS = 1_000
/** How many heartbeats or records are read at a time. */
const READS_AT_A_TIME = 256
/** How many ended sessions are swept at a time. */
export const SWEEPS_AT_A_TIME = 128
/**
 * A new session has this long to write the keys of its predecessor again, before they are deleted.
 */
const TAKEOVER_MS = 5_000
/** This long after the end of a session, none of its writes is in flight any more. */
const IN_FLIGHT_MS = LEASE_CALL_MS_MAX + 1_000

/**
 * Ends a keyspace's leases whose holders have fallen silent, and deletes their keys. Of the nodes'
 * keepers, one is the leader, and another is its standby. A lease's record lists its sessions, one
 * for each time that the lease was taken.
 *
 * 1. The keeper writes a heartbeat of its own every second (`KeeperElection`).
 * 2. It finds new sessions (`RecordFinder`), and polls the heartbeat of each held session.
 * 3. When `LeaseExpiry` says that a session is over, the keeper marks it as ended in the record.
 *    Nodes refuse the session's heartbeats and writes from then on.
 * 4. It sweeps (deletes) the keys of each session that has ended or was replaced
 *    (`FenceRules.end`).
 * 5. Once no write of the session can be in flight, it repeats step 4 and removes the session.
 *
 * Every step may be repeated, also by another keeper. The standby changes nothing.
 *
 * Rejected: following the heartbeats with a watch. A quiet watch does not show whether one
 * partition is stuck, and while any watch exists, every write of every node is recorded.
 */
export class LeaseKeeper {
  /** How many leases this keeper has ended. */
  ended = 0
  private readonly election: KeeperElection
  private readonly expiry = new LeaseExpiry()
  /** The sessions of each lease, by their fences. */
  private readonly leases = new Map<string, Map<Moment, TrackedSession>>()
  private readonly reads = new ConcurrencyLimit(READS_AT_A_TIME)
  private readonly sweeps = new ConcurrencyLimit(SWEEPS_AT_A_TIME)
  private readonly ownHeartbeat = { dueMs: 0 }
  private readonly polling = { dueMs: 0 }
  private readonly finder: RecordFinder
  private wereManySilent = false
  private timer: Timer | undefined
  private closed = false

  constructor(
    private readonly store: LeaseStore,
    private readonly sweeper: KeySweeper,
    private readonly limit: LeaseLimit,
    nodeId: string,
    private readonly ports: LeaseKeeperPorts,
  ) {
    // The id is random, so that a restarted node does not get its role back. The standby should
    // take over instead, because it knows how long holders have been silent.
    this.election = new KeeperElection(store, `${nodeId} ${ports.random.u32()}`)
    this.finder = new RecordFinder(store, this.reads, {
      names: () => this.leases.keys(),
      onRecord: (name, record) => this.follow(name, record),
    })
    // Start at a random time: keepers that begin together would compete for the same role.
    this.timer = ports.timers.after(ports.random.unit() * OWN_HEARTBEAT_MS, () => this.tick())
  }

  get isLeader(): boolean {
    return this.election.role === 'leader' && !this.closed
  }

  /** How many leases this keeper tracks. */
  get size(): number {
    return this.leases.size
  }

  /** Undefined unless this keeper leads. */
  get counts(): LeaseExpiry['counts'] | undefined {
    return this.isLeader ? this.expiry.counts : undefined
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private tick(): void {
    const nowMs = this.store.nowMs()
    // Across datacenters, a new leader has no time to spare before it finds the first lease.
    const isIdle = this.leases.size === 0 && !this.store.isWide
    this.timer = this.ports.timers.after(isIdle ? OWN_HEARTBEAT_MS : TICK_MS, () => this.tick())
    this.whenDue(this.ownHeartbeat, nowMs, () => this.heartbeat(nowMs))
    if (this.election.role === 'none') return
    this.whenDue(this.polling, nowMs, () => this.poll(nowMs))
    for (const sessions of this.leases.values()) {
      for (const session of sessions.values()) {
        if (session.dueMs <= nowMs) this.whenDue(session, nowMs, () => this.step(session))
      }
    }
    this.reportManySilent()
  }

  /** Runs `work` if the job is due. `work` resolves to the time at which it is due again. */
  private whenDue(job: { dueMs: number }, nowMs: number, work: () => Promise<number>): void {
    if (job.dueMs > nowMs) return
    job.dueMs = Number.POSITIVE_INFINITY
    const retry = ({ message }: Error) => {
      if (!this.closed) this.ports.repeatedLines.warn('leases cannot be kept', { reason: message })
      return nowMs + RETRY_MS * (0.5 + this.ports.random.unit())
    }
    void work()
      .catch(retry)
      .then((dueMs) => {
        job.dueMs = dueMs
      })
  }

  private async heartbeat(beganMs: number): Promise<number> {
    const { election, leases } = this
    const { role } = election
    await election.heartbeat()
    // A keeper is not told of records that another keeper has changed, so rescan in a new role.
    if (election.role !== role) this.finder.reset()
    if (this.isLeader && role !== 'leader') {
      const { keyspaceId } = this.store
      this.ports.logger.info('this node keeps the leases', keyspaceId === 0 ? {} : { keyspaceId })
    }
    if (election.role !== 'none') this.onOwnHeartbeat(this.store.nowMs())
    else for (const name of [...leases.keys()]) this.follow(name, [])
    // Report whether the lease limit is reached. Do not wait: the next heartbeat reports again.
    if (this.isLeader) this.limit.report(this.deadlineMs()).catch(() => {})
    // Be due half a tick early, because the tick's timer may fire a little early.
    return beganMs + OWN_HEARTBEAT_MS - TICK_MS / 2
  }

  private onOwnHeartbeat(nowMs: number): void {
    if (!this.expiry.hasRecentHeartbeat(nowMs)) {
      for (const sessions of this.leases.values()) {
        for (const session of sessions.values()) session.writableSinceMs = undefined
      }
    }
    this.expiry.onOwnHeartbeat(nowMs)
  }

  /** Polls are aligned with the reads of most heartbeats, so that both share their messages. */
  private async poll(beganMs: number): Promise<number> {
    await this.finder.poll()
    return (Math.floor(beganMs / POLL_MS) + 1) * POLL_MS
  }

  /**
   * Tracks the sessions in a lease's record, and stops tracking its other sessions.
   * @param readFor If set, only this session may be dropped. The record was read for it, and the
   * finder may have reported a newer record with more sessions meanwhile.
   */
  private follow(name: string, record: LeaseRecord, readFor?: Moment): void {
    const nowMs = this.store.nowMs()
    const sessions = this.leases.get(name) ?? new Map<Moment, TrackedSession>()
    for (const { fence, ttlMs, state } of record) {
      if (sessions.has(fence)) continue
      const liveness = state === 'held' ? this.expiry.add(ttlMs, nowMs) : undefined
      sessions.set(fence, {
        name,
        fence,
        liveness,
        endedAtMs: nowMs,
        isReplaced: false,
        isBegun: false,
        isSwept: false,
        dueMs: 0,
      })
    }
    const stored = new Map(record.map((each) => [each.fence, each]))
    // A successor that has ended writes no key again. Only a home that spans datacenters needs the
    // time that this saves. In others, the holder's next session may still keep the keys.
    const ended = this.store.isWide ? record.findLast(({ state }) => state === 'ended') : undefined
    for (const session of sessions.values()) {
      const found = stored.get(session.fence)
      if (found === undefined && readFor !== undefined && readFor !== session.fence) continue
      if (found === undefined) sessions.delete(session.fence)
      session.isReplaced ||= found?.state === 'replaced'
      if (ended !== undefined && ended.fence > session.fence) session.isReplaced = false
      if (session.liveness === undefined) continue
      if (found?.state === 'held') {
        this.expiry.setKeys(session.liveness, keyCountOf(found))
        continue
      }
      this.expiry.remove(session.liveness)
      session.liveness = undefined
      session.endedAtMs = nowMs
    }
    if (sessions.size === 0) this.leases.delete(name)
    else this.leases.set(name, sessions)
  }

  private step(session: TrackedSession): Promise<number> {
    if (session.liveness !== undefined) return this.reads.run(() => this.checkHeartbeat(session))
    const nowMs = this.store.nowMs()
    const writableSinceMs = session.isReplaced ? session.writableSinceMs : undefined
    const takeoverEndMs = (writableSinceMs ?? Number.NEGATIVE_INFINITY) + TAKEOVER_MS
    const startMs = session.isSwept ? session.endedAtMs + IN_FLIGHT_MS : takeoverEndMs
    // A probe checks that the keys of a replaced session are writable. The standby probes too, so
    // that a change of leader does not restart `TAKEOVER_MS`.
    const isProbe = session.isReplaced && !session.isSwept && session.writableSinceMs === undefined
    const isDue =
      (this.isLeader || isProbe) && this.expiry.hasRecentHeartbeat(nowMs) && nowMs >= startMs
    return isDue ? this.sweeps.run(() => this.sweep(session)) : Promise.resolve(0)
  }

  /** Reads the session's heartbeat, and ends the session if it is over. */
  private async checkHeartbeat({ name, fence, liveness }: TrackedSession): Promise<number> {
    const { store, expiry } = this
    if (liveness === undefined || this.closed) return 0
    const isProbe = liveness.isOverdue && this.isLeader
    const beganMs = store.nowMs()
    const skipMs = this.ports.skips?.lastMs()
    let stamp: StampText
    try {
      // Also read the record: a holder's heartbeat fails if the record's partition is down.
      if (isProbe) this.follow(name, await store.read(name, beganMs + CALL_MS), fence)
      stamp = await store[isProbe ? 'probeHeartbeat' : 'readHeartbeat'](
        name,
        fence,
        beganMs + CALL_MS,
      )
    } catch (error) {
      expiry.onFailedRead(liveness, store.nowMs())
      throw error
    }
    if (skipMs) {
      // Live holders have sent a heartbeat since the skip. For the others, the skipped time counts.
      const beatMs = stampMs(Buffer.from(stamp || fence, 'hex'), 0)
      const sinceMs = store.nowMs() - (store.wallMs() - beatMs)
      if (beatMs < skipMs) liveness.sinceMs = sinceMs
    }
    const isOver = expiry.onRead(liveness, stamp, beganMs, store.nowMs())
    if (isOver && !this.isLeader) {
      // The leader is ending the session. The standby must know when, in case it has to take over.
      const found = await store.lookUp(name, this.deadlineMs())
      if (found !== undefined) this.follow(name, found, fence)
    }
    if (!isOver || !isProbe) return expiry.nextReadMs(liveness, store.nowMs())
    let wasHeld = false
    const record = await store.change(name, this.deadlineMs(), (before) => {
      const after = withEnded(before, fence)
      wasHeld ||= after !== before
      return after
    })
    if (wasHeld) {
      this.ended += 1
      this.ports.repeatedLines.warn('a lease has ended, because its holder is silent', { name })
    }
    this.follow(name, record, fence)
    return 0
  }

  private async sweep(tracked: TrackedSession): Promise<number> {
    const { store, sweeper } = this
    const { name, fence } = tracked
    const { writableSinceMs, isReplaced, isSwept } = tracked
    const isProbe = isReplaced && !isSwept && writableSinceMs === undefined
    const isOver = () => (isProbe ? this.closed : !this.isLeader)
    if (isOver()) return 0
    const record = await store.read(name, this.deadlineMs()).catch((error) => {
      tracked.writableSinceMs = undefined
      throw error
    })
    const session = record.find((each) => each.fence === fence)
    if (session === undefined) {
      this.follow(name, record, fence)
      return 0
    }
    // A pass that is cut short must not count, even if this keeper leads again by its end.
    let isInterrupted = false
    const checkOver = () => {
      isInterrupted ||= isOver()
      return isInterrupted
    }
    // If this pass fails, the successor's writes may fail too, so `TAKEOVER_MS` starts over.
    tracked.writableSinceMs = undefined
    if (isProbe) {
      await sweeper.probe(session, checkOver)
      if (!isInterrupted) tracked.writableSinceMs = store.nowMs()
      return 0
    }
    const firstPass = tracked.isBegun ? 'resume' : 'sweep'
    tracked.isBegun = true
    await sweeper[isSwept ? 'sweepAgain' : firstPass](session, checkOver)
    if (isInterrupted) return 0
    if (isSwept) {
      await store.removeHeartbeat(name, fence, this.deadlineMs())
      const without = (sessions: LeaseRecord) => sessions.filter((each) => each.fence !== fence)
      this.follow(name, await store.change(name, this.deadlineMs(), without), fence)
    }
    tracked.isSwept = true
    return 0
  }

  private reportManySilent(): void {
    const { areManySilent, counts } = this.expiry
    if (areManySilent && !this.wereManySilent && this.isLeader) {
      const advice = 'Check the network between the programs and the cluster.'
      this.ports.logger.warn('most leases are silent, and get more time', { ...counts, advice })
    }
    this.wereManySilent = areManySilent
  }

  private deadlineMs(): number {
    return this.store.nowMs() + CALL_MS
  }
}

/** A standby also tracks holders' heartbeats, so it can take over without restarting TTLs. */
export type KeeperRole = 'leader' | 'standby' | 'none'

/** How long a role's key must stay unchanged before a standby, or any other node, takes over. */
const TAKEOVER_AFTER_MS = { standby: 2_000, others: 4_000 }
/**
 * A keeper without a role lets this many of its heartbeats pass for each step of its rank, before
 * it claims a free role. Keepers start up to 2 s apart, and a claim takes up to a second.
 */
const HEARTBEATS_PER_RANK = 3
/** Higher ranks wait no longer, because the nodes before them may be unable to take a role. */
const RANK_MAX = 2

/** The key of a role, and its last change as this node has seen it. */
interface RoleKey {
  readonly key: Buffer
  stamp: StampText | undefined
  changedAtMs: number
  /** How many of this keeper's heartbeats in a row have found the role free. */
  timesFree: number
}

const unseen = (key: Buffer): RoleKey => ({ key, stamp: undefined, changedAtMs: 0, timesFree: 0 })

/**
 * Chooses the leading keeper and its standby. Each writes its id to the key of its role once
 * a second: these writes are the keepers' own heartbeats. Two leaders at the same time do no harm,
 * so the election only saves work.
 *
 * In a home that spans datacenters, keepers claim a free role in the order of `LeaseStore.rank`.
 * Simultaneous claims would refuse each other's Paxos rounds for seconds. They would also make the
 * winner's heartbeats late, which restarts the time to live of every lease.
 */
export class KeeperElection {
  role: KeeperRole = 'none'
  private readonly id: Buffer
  private readonly leader: RoleKey = unseen(LEADER_KEY)
  private readonly standby: RoleKey = unseen(STANDBY_KEY)

  constructor(
    private readonly store: LeaseStore,
    id: string,
  ) {
    this.id = Buffer.from(id)
  }

  /**
   * Renews this node's role, or takes one that is free. Afterwards it has written a heartbeat,
   * unless its role is 'none'. @throws the errors of requests; the role then stays as it was.
   */
  async heartbeat(): Promise<void> {
    const { role } = this
    const isNext = role === 'standby' || this.replacesStandby
    const takeoverAfterMs = isNext ? TAKEOVER_AFTER_MS.standby : TAKEOVER_AFTER_MS.others
    if (await this.claim(this.leader, role === 'leader', takeoverAfterMs)) this.role = 'leader'
    else {
      const isStandby = await this.claim(this.standby, role === 'standby', TAKEOVER_AFTER_MS.others)
      this.role = isStandby ? 'standby' : 'none'
    }
  }

  /**
   * Whether this keeper need not give the standby time to take over, because the standby is silent
   * too, as after a restart of all nodes. Only homes that span datacenters need to save that time.
   * In others it lets the holders reconnect.
   */
  private get replacesStandby(): boolean {
    const { store, standby } = this
    const isSilent = store.nowMs() - standby.changedAtMs >= TAKEOVER_AFTER_MS.standby
    return standby.stamp !== undefined && isSilent && store.isWide
  }

  private async claim(
    roleKey: RoleKey,
    isHeld: boolean,
    takeoverAfterMs: number,
  ): Promise<boolean> {
    const { store, id } = this
    const key = store.whole(roleKey.key)
    const beganMs = store.nowMs()
    const mustWait = () => beganMs - roleKey.changedAtMs < takeoverAfterMs
    const isFree = ({ value, changed }: KeyState) => {
      if (changed !== roleKey.stamp)
        Object.assign(roleKey, { stamp: changed, changedAtMs: store.nowMs() })
      return value === undefined || value.bytes.equals(id) || !mustWait()
    }
    // A read that fails leaves the count at 0, so that the order also holds after an outage.
    const { timesFree } = roleKey
    roleKey.timesFree = 0
    if (!isHeld) {
      // Read first: a Paxos round would compete with the role holder's heartbeats. While one of
      // those is being written, the replicas often disagree, and the read returns undefined.
      const found = await store.serial.lookUp(key, beganMs + CALL_MS)
      if (found === undefined ? mustWait() : !isFree(found)) return false
      roleKey.timesFree = timesFree + 1
      const rank = this.role === 'none' && store.isWide ? Math.min(store.rank, RANK_MAX) : 0
      if (timesFree < rank * HEARTBEATS_PER_RANK) return false
    }
    const operation = (keyState: KeyState) =>
      isFree(keyState) ? { next: bytesValue(id), result: true } : { result: false }
    return store.run(key, operation, store.nowMs() + CALL_MS)
  }
}
