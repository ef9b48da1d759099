import type { Timers } from '@cassiopeia/env'
import {
  type KeyState,
  type PeerCalls,
  PeerInterface,
  type PeerLink,
  type SerialService,
} from '@cassiopeia/kv'
import {
  isFence,
  KEY_BYTES_MAX,
  keysOfSession,
  type LeaseSession,
  type Moment,
} from '@cassiopeia/protocol'
import { FenceRules } from './fence-rules'
import type { LeaseStore } from './lease-store'

/** The time limit for deleting one key, including work on other keys of its batch. */
const KEY_MS_MAX = 4_000

/**
 * Deletes the keys of ended lease sessions. A session is one period in which a lease is held, and
 * its fence is its fencing token. A first pass over the session's keys deletes them. A second pass
 * catches the writes that were in flight during the first.
 */
export class KeySweeper {
  /** How many values this sweeper has deleted. */
  deleted = 0
  private readonly waves: KeyWaves

  constructor(
    private readonly store: Pick<LeaseStore, 'nowMs' | 'run' | 'serial'>,
    private readonly shared: SharedSweep,
    timers: Timers,
  ) {
    this.waves = new KeyWaves(() => store.nowMs(), timers)
  }

  /** The first pass. A key that fails does not stop the others. @throws the first error. */
  sweep(session: LeaseSession, isOver: () => boolean): Promise<void> {
    return this.forEachKey(session, isOver, (key) => this.endAnywhere(key, session))
  }

  /** Deletes some keys on behalf of another node's first pass: see `SharedSweep`. */
  sweepShare(ends: readonly SweptKey[]): Promise<boolean[]> {
    const deadlineMs = this.store.nowMs() + SHARE_MS_MAX
    const end = ([key, fence]: SweptKey) =>
      this.end(key, fence, deadlineMs).then(
        () => true,
        () => false,
      )
    return Promise.all(ends.map(end))
  }

  /**
   * Repeats a first pass that has failed. Keys that are deleted already are read, but not written.
   */
  resume(session: LeaseSession, isOver: () => boolean): Promise<void> {
    return this.forEachKey(session, isOver, (key, deadlineMs) =>
      this.endIfOpen(key, session, deadlineMs),
    )
  }

  /**
   * The second pass. Keys that have a higher fence by now, as most do, are read but not written.
   */
  sweepAgain(session: LeaseSession, isOver: () => boolean): Promise<void> {
    const work = (key: Buffer, deadlineMs: number) => this.endIfOpen(key, session, deadlineMs)
    return this.forEachKey(session, isOver, work, true)
  }

  /** Checks, without a change, that the keys still open to the session are writable. */
  probe(session: LeaseSession, isOver: () => boolean): Promise<void> {
    return this.forEachKey(session, isOver, async (key, deadlineMs) => {
      const isOpen = await this.isOpen(key, session, deadlineMs)
      if (isOpen) await this.store.run(key, () => ({ result: null }), deadlineMs)
    })
  }

  /** Whether the key may still accept the session's writes, because its fence is not higher. */
  private async isOpen(key: Buffer, { fence }: LeaseSession, deadlineMs: number): Promise<boolean> {
    const found = await this.store.serial.lookUp(key, deadlineMs)
    return found === undefined || found.fence <= fence
  }

  private async endIfOpen(key: Buffer, session: LeaseSession, deadlineMs: number): Promise<void> {
    if (await this.isOpen(key, session, deadlineMs)) await this.endAnywhere(key, session)
  }

  private async endAnywhere(key: Buffer, { fence }: LeaseSession): Promise<void> {
    if (await this.shared.delegate(key, fence)) return
    await this.end(key, fence, this.store.nowMs() + KEY_MS_MAX)
  }

  private async end(key: Buffer, fence: Moment, deadlineMs: number): Promise<void> {
    const operation = (keyState: KeyState) => FenceRules.end(keyState, fence)
    if (await this.store.run<boolean>(key, operation, deadlineMs)) this.deleted += 1
  }

  private forEachKey(
    session: LeaseSession,
    isOver: () => boolean,
    work: (key: Buffer, deadlineMs: number) => Promise<void>,
    canWait = false,
  ): Promise<void> {
    const timed = (key: Buffer) => work(key, this.store.nowMs() + KEY_MS_MAX)
    return this.waves.run({ keys: keysOfSession(session), canWait, isOver, work: timed })
  }
}

/** The bounds of the window: how many keys are worked on at a time, over all leases. */
export const WAVE_KEYS = { min: 128, max: 512 }
/** A slower key halves the window, to let lease heartbeats through. Faster keys widen it. */
const SLOW_MS = 300

export interface KeyPass {
  readonly keys: readonly Buffer[]
  /**
   * Whether the pass has low priority: its keys wait until no urgent pass has any left to begin.
   */
  readonly canWait: boolean
  /** Once it returns true, no further key is begun. */
  isOver(): boolean
  work(key: Buffer): Promise<void>
}

interface Queued extends KeyPass {
  next: number
  inFlight: number
  failure: unknown
  readonly onEnd: (failure: unknown) => void
}

/**
 * Works on the keys of many passes in batches, called waves. The atomic operations of a wave begin
 * in the same event loop turn, so they share their messages and disk syncs. The passes take turns
 * key by key, so a large lease does not delay small ones. Callers bound the number of passes.
 *
 * Rejected: beginning the next key as soon as any one key is done. The operations would then drift
 * apart, and each would need its own messages.
 */
export class KeyWaves {
  /** The passes that have keys to begin, in the order of their turns. */
  private readonly urgent = new Set<Queued>()
  private readonly deferred = new Set<Queued>()
  private inFlight = 0
  private isWaveDue = false
  private window = WAVE_KEYS.min
  private halvedAtMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly nowMs: () => number,
    private readonly timers: Pick<Timers, 'soon'>,
  ) {}

  /** A key that fails does not stop the others. @throws the first error. */
  run(pass: KeyPass): Promise<void> {
    return new Promise((resolve, reject) => {
      const onEnd = (failure: unknown) => (failure === undefined ? resolve() : reject(failure))
      const queue = pass.canWait ? this.deferred : this.urgent
      queue.add({ ...pass, next: 0, inFlight: 0, failure: undefined, onEnd })
      this.planWave()
    })
  }

  private planWave(): void {
    if (this.isWaveDue || this.inFlight > this.window / 2) return
    this.isWaveDue = true
    // Yield first. On a single node the work on a key may never wait, and would starve other work.
    this.timers.soon(() => {
      this.isWaveDue = false
      this.beginKeysOf(this.urgent)
      this.beginKeysOf(this.deferred)
    })
  }

  private beginKeysOf(queue: Set<Queued>): void {
    // A pass that is added back to the set is visited again by this loop, after the others.
    for (const pass of queue) {
      if (this.inFlight >= this.window) return
      queue.delete(pass)
      if (pass.isOver()) pass.next = pass.keys.length
      const key = pass.keys[pass.next]
      if (key === undefined) this.endIfDone(pass)
      else {
        pass.next += 1
        if (pass.next < pass.keys.length) queue.add(pass)
        void this.workOn(pass, key)
      }
    }
  }

  private async workOn(pass: Queued, key: Buffer): Promise<void> {
    this.inFlight += 1
    pass.inFlight += 1
    const beganMs = this.nowMs()
    await pass.work(key).catch((error) => {
      pass.failure ??= error
    })
    this.inFlight -= 1
    pass.inFlight -= 1
    this.adjustWindow(beganMs)
    this.endIfDone(pass)
    this.planWave()
  }

  private adjustWindow(beganMs: number): void {
    const nowMs = this.nowMs()
    if (nowMs - beganMs <= SLOW_MS) this.window = Math.min(WAVE_KEYS.max, this.window + 0.5)
    else if (beganMs >= this.halvedAtMs) {
      this.window = Math.max(WAVE_KEYS.min, this.window / 2)
      this.halvedAtMs = nowMs
    }
  }

  private endIfDone({ inFlight, next, keys, onEnd, failure }: Queued): void {
    if (inFlight === 0 && next === keys.length) onEnd(failure)
  }
}

/** A key to delete, and the fence of the ended session that wrote it. */
export type SweptKey = readonly [key: Buffer, fence: Moment]

export interface SweepPeer {
  /** Applies `FenceRules.end` to each key. @returns for each whether that has succeeded. */
  sweep(call: { readonly ends: readonly SweptKey[] }): Promise<readonly boolean[]>
}

/** How long another node gets for its share of keys, before this node deletes them itself. */
const SHARE_MS_MAX = 2_000
/** A call to another node costs more than it saves for fewer keys than this. */
const SHARE_KEYS_MIN = 8

export const SWEEP_PEERS = new PeerInterface<SweepPeer>({
  sweep: {
    method: 'sweep-keys',
    timeoutMs: SHARE_MS_MAX,
    isCall: ({ ends }) =>
      Array.isArray(ends) && ends.length <= WAVE_KEYS.max && ends.every(isSweptKey),
    isAnswer: (answer, { ends }) => Array.isArray(answer) && answer.length === ends.length,
  },
})

interface Waiting {
  readonly end: SweptKey
  readonly resolve: (isDone: boolean) => void
}

/**
 * Spreads the deletes of a wave over the keys' replicas. Coordinating a delete costs more than
 * taking part in it, so one node that coordinated all of them would be the bottleneck.
 */
export class SharedSweep {
  private readonly shares = new Map<PeerLink, Waiting[]>()

  constructor(
    private readonly serial: Pick<SerialService, 'forwarder'>,
    private readonly calls: Pick<PeerCalls, 'call'>,
  ) {}

  /** Asks a replica to apply `FenceRules.end` to the key. False means: the caller must apply it. */
  async delegate(key: Buffer, fence: Moment): Promise<boolean> {
    const peer = this.serial.forwarder.leaderOf(key)
    if (peer === undefined) return false
    return new Promise((resolve) => {
      const share = this.shares.get(peer) ?? []
      this.shares.set(peer, share)
      // Send in a microtask, when the other keys of the wave have been added.
      if (share.push({ end: [key, fence], resolve }) === 1) {
        void Promise.resolve().then(() => this.send(peer, share))
      }
    })
  }

  private async send(peer: PeerLink, share: readonly Waiting[]): Promise<void> {
    this.shares.delete(peer)
    let results: readonly boolean[] = []
    if (share.length >= SHARE_KEYS_MIN) {
      const call = SWEEP_PEERS.remote(this.calls, peer).sweep({ ends: share.map(({ end }) => end) })
      results = await call.catch(() => [])
    }
    for (const [index, { resolve }] of share.entries()) resolve(results[index] === true)
  }
}

function isSweptKey(end: unknown): boolean {
  const [key, fence] = Array.isArray(end) ? end : []
  return Buffer.isBuffer(key) && key.length > 0 && key.length <= KEY_BYTES_MAX && isFence(fence)
}
