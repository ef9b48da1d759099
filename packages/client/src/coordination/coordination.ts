import { asUnknown, type CassioError } from '@cassiopeia/protocol'
import { ttlOf } from '../call-options'
import type { OpenCall } from '../connection/open-calls'
import type { Key } from '../keys/keys'
import { Barriers } from './barriers'
import type { CoordinationClient } from './coordination-client'
import { Gate } from './gate'
import { isAdmitted, isWithin, type LockLine } from './line'
import {
  type Held,
  type HoldOptions,
  LineMembership,
  type LinePorts,
  type OwnFields,
  TTL_MS,
} from './membership'
import { checkOwnValue, siblingKey } from './shared-value'
import { Signals } from './signals'
import { isOutage, Wait } from './waiting'
import { readNames, Workers } from './workers'

/** Options of `once`. */
export interface OnceOptions extends Omit<HoldOptions, 'ttlMs'> {
  /**
   * Milliseconds for which the result is kept, 1 to 2^47. After that the next caller does the work
   * again. Default: for ever, also in a keyspace with a time to live.
   */
  readonly ttlMs?: number | undefined
  /**
   * If the caller that does the work sends no heartbeat for this many milliseconds, the next caller
   * takes over. 1,000 to 3,600,000. Default: 30,000, or `ttlMs` if that is shorter.
   */
  readonly leaseMs?: number | undefined
}

/** The value that `once` stores. */
interface Done<Result> {
  readonly result: Result
}

/**
 * Locks, semaphores, leaders and the like for programs on different machines:
 * `client.coordination`. Each needs a key of its own, which nothing else may write; calls fail with
 * CASSIO_INVALID if the key has another kind of value.
 *
 * A lock does not stop a former holder that was paused. Pass its `fence` to the writes that it
 * protects.
 */
export class Coordination {
  private readonly barriers = new Barriers()

  /** @internal */
  constructor(
    private readonly client: CoordinationClient,
    private readonly ports: () => LinePorts,
  ) {}

  /**
   * Acquires an exclusive lock. Waiting callers get it in the order of their arrival.
   * @throws CassioError CASSIO_TIMEOUT after `waitMs`; RangeError for a `ttlMs` outside its limits.
   * @example
   * const held = await client.coordination.lock('menu:lock', { ttlMs: 10_000 })
   * try {
   *   await client.set('menu', ['tea'], { fence: held.fence })
   * } finally {
   *   await held.release()
   * }
   */
  lock(key: Key, options: HoldOptions = {}): Promise<Held> {
    return this.hold(key, options, { kind: 'alone' }, isAdmitted)
  }

  /**
   * Acquires a shared lock: any number of readers may hold it at the same time, but not together
   * with a holder of `lock`.
   * @example
   * const held = await client.coordination.readLock('menu:lock')
   * await held.release()
   */
  readLock(key: Key, options: HoldOptions = {}): Promise<Held> {
    return this.hold(key, options, { kind: 'shared' }, isAdmitted)
  }

  /**
   * Acquires a semaphore that admits `seats` holders, and waits while it is full. All callers must
   * pass the same number.
   * @example
   * const held = await client.coordination.semaphore('ovens', 4, { waitMs: 60_000 })
   * await held.release()
   */
  semaphore(key: Key, seats: number, options: HoldOptions = {}): Promise<Held> {
    if (!Number.isSafeInteger(seats) || seats < 1)
      throw new RangeError('seats must be a whole number of at least 1')
    const hasSeat = (line: LockLine, id: string) =>
      isWithin(line, id, seats) && isAdmitted(line, id)
    return this.hold(key, options, { kind: 'shared', seats }, hasSeat)
  }

  /**
   * Waits until this program is the leader. Others find out its `name` by `leader`.
   * @example
   * const held = await client.coordination.lead('chef', 'host-1')
   * await client.coordination.leader('chef') // 'host-1'
   * await held.release()
   */
  lead(key: Key, name: unknown, options: HoldOptions = {}): Promise<Held> {
    return this.hold(key, options, { kind: 'alone', data: name }, isAdmitted)
  }

  /** The `name` that the current leader passed to `lead`; undefined when there is no leader. */
  async leader<Name = unknown>(key: Key): Promise<Name | undefined> {
    return (await readNames(this.client, key, this.ports()))[0] as Name | undefined
  }

  /**
   * Does some work once, however many programs ask for it: one caller does it, the others wait, and
   * all get its result. The key holds the result; after it is deleted or has expired, the next
   * caller does the work again.
   * @param work Returns any value that `set` can store. If it throws, the next caller runs `work`.
   * @example
   * await client.coordination.once('soup:today', () => 'leek', { ttlMs: 86_400_000 }) // 'leek'
   */
  async once<Result>(
    key: Key,
    work: (held: Held) => Promise<Result> | Result,
    options: OnceOptions = {},
  ): Promise<Result> {
    const { leaseMs, ...others } = options
    const ttlMs = ttlOf(options, true) ?? Number.POSITIVE_INFINITY
    const holdMs = leaseMs ?? Math.max(TTL_MS.min, Math.min(ttlMs, TTL_MS.standard))
    const ports = this.ports()
    const { calls } = ports.session
    const askedMs = ports.clock.monotonicMs()
    const client = calls.admit(this.client)
    const find = async (): Promise<Done<Result> | undefined> => {
      const found = await client.get(key, { consistency: 'SERIAL' })
      return checkOwnValue<Done<Result>>(found, (value) => 'result' in value)
    }
    const workAndStore = async (held: Held, call: OpenCall): Promise<Done<Result>> => {
      const done = { result: await call.outside(work)(held) }
      // A caller that has lost the lock may find another caller's result, or be fenced by it.
      const store = async (): Promise<Done<Result> | undefined> => {
        try {
          const { applied } = await client.set(key, done, {
            consistency: 'SERIAL',
            ifAbsent: true,
            fence: held.fence,
            ttlMs,
          })
          return applied ? done : await find()
        } catch (error) {
          if ((error as CassioError).code !== 'CASSIO_FENCED') throw error
          return (await find()) ?? Promise.reject(error)
        }
      }
      const stored = await store().catch((error) =>
        isOutage(error) ? undefined : Promise.reject(error),
      )
      if (stored !== undefined) return stored
      const again = new Wait(ports, options, 'the result was not stored').for(store)
      return again.catch((error) => Promise.reject(asUnknown(error)))
    }
    let done: Done<Result> | undefined
    const look = async (): Promise<true> => {
      done ??= await find()
      return true
    }
    await new Wait(ports, options, 'no answer', askedMs).for(look)
    if (done !== undefined) return done.result
    const terms = { ...others, ttlMs: holdMs }
    const member = new LineMembership(this.client, siblingKey(key, ':once'), ports, terms, askedMs)
    // A waiter looks for the result after each poll. So it needs no turn once the work is done, and
    // the caller that gets the lock has seen the result of any earlier holder.
    await member.enter({
      own: { kind: 'alone' },
      step: look,
      isAdmitted: (line, id) => done !== undefined || isAdmitted(line, id),
    })
    try {
      return (done ?? (await calls.run('other', (call) => workAndStore(member, call)))).result
    } finally {
      // A failed release only delays the next holder, so it does not fail the call.
      await member.release().catch(() => {})
    }
  }

  /**
   * Returns a gate that programs can open, close and wait for.
   * @example
   * const gate = client.coordination.gate('kitchen')
   * await gate.open()
   * await gate.pass({ waitMs: 60_000 })
   */
  gate(key: Key): Gate {
    return new Gate(this.client, key, this.ports())
  }

  /**
   * Returns an event that programs can signal and wait for.
   * @example
   * const bell = client.coordination.event('bell')
   * const { count } = await bell.latest()
   * await bell.signal('table 4')
   * console.log((await bell.next({ after: count })).details) // table 4
   */
  event(key: Key): Signals {
    return new Signals(this.client, key, this.ports())
  }

  /**
   * Waits until `parties` callers have arrived, then lets all of them continue. The barrier can be
   * used again afterwards. A caller that dies counts as arrived for its `ttlMs`.
   * @example
   * await Promise.all([1, 2].map(() => client.coordination.barrier('serve', 2)))
   */
  barrier(key: Key, parties: number, options: HoldOptions = {}): Promise<void> {
    if (!Number.isSafeInteger(parties) || parties < 1)
      throw new RangeError('parties must be a whole number of at least 1')
    const member = new LineMembership(this.client, key, this.ports(), options)
    return this.barriers.wait(key, member, parties)
  }

  /**
   * Returns a group of programs that do the same work, and can be asked to end one after the other.
   * @example
   * const cooks = client.coordination.workers('cooks')
   * const cook = await cooks.join('host-1')
   * void cook.asked.then(() => cook.release())
   * await cooks.drain() // 1
   */
  workers(key: Key): Workers {
    return new Workers(this.client, key, this.ports())
  }

  /**
   * Releases the locks and the like that this client holds, and tells their holders.
   * @returns undefined when nothing is held.
   */
  releaseAll(): Promise<unknown> | undefined {
    const held = [...this.ports().session.holdings].filter((each) => each instanceof LineMembership)
    if (held.length === 0) return undefined
    const reason = new Error('the program has called releaseAll')
    for (const member of held) member.warn(reason)
    return Promise.allSettled(held.map((member) => member.release()))
  }

  private async hold(
    key: Key,
    options: HoldOptions,
    own: OwnFields,
    isEntered: (line: LockLine, id: string) => boolean,
  ): Promise<Held> {
    const member = new LineMembership(this.client, key, this.ports(), options)
    await member.enter({ own, isAdmitted: isEntered })
    return member
  }
}
