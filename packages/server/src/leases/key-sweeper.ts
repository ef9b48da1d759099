import { forEachLimited, sleep, type Timers } from '@cassiopeia/env'
import type { Standing } from '../paxos/advance'
import { FenceRules } from './fence-rules'
import { keysOf, type LeaseRun } from './lease-record'
import type { LeaseStore } from './lease-store'
import { Slots } from './slots'

/** At most this many keys are deleted at a time, over all leases, so that beats get through. */
const KEYS_AT_A_TIME = 96
/** Each of them takes at least this long, which limits the rate to 8,000 keys a second. */
const KEY_MS_MIN = 12
/** One lease gets at most this many slots, so that a large one does not delay small ones. */
const KEYS_OF_ONE_LEASE = 48
const KEY_MS_MAX = 2_000

/** Deletes the keys of runs that are over, at a limited rate. */
export class KeySweeper {
  /** How many values it has deleted. */
  deleted = 0
  private readonly slots = new Slots(KEYS_AT_A_TIME)

  constructor(
    private readonly store: LeaseStore,
    private readonly timers: Timers,
  ) {}

  /** The first pass. A key that fails does not stop the others. @throws the first error. */
  sweep(run: LeaseRun, isOver: () => boolean): Promise<void> {
    return this.forEachKey(run, isOver, (key, deadlineMs) => this.end(key, run, deadlineMs))
  }

  /** The second pass. It only reads the keys that have a higher fence by now, as most do. */
  sweepAgain(run: LeaseRun, isOver: () => boolean): Promise<void> {
    return this.forEachKey(run, isOver, async (key, deadlineMs) => {
      if (await this.isOpen(key, run, deadlineMs)) await this.end(key, run, deadlineMs)
    })
  }

  /** Changes nothing. @throws unless each key that the run may still have can be written. */
  probe(run: LeaseRun, isOver: () => boolean): Promise<void> {
    return this.forEachKey(run, isOver, async (key, deadlineMs) => {
      const isOpen = await this.isOpen(key, run, deadlineMs)
      if (isOpen) await this.store.run(key, () => ({ result: null }), deadlineMs)
    })
  }

  /** False if the key is known to refuse the run's writes. */
  private async isOpen(key: Buffer, { fence }: LeaseRun, deadlineMs: number): Promise<boolean> {
    const found = await this.store.serial.lookUp(key, deadlineMs)
    return found === undefined || found.fence <= fence
  }

  private async end(key: Buffer, { fence }: LeaseRun, deadlineMs: number): Promise<void> {
    const act = (standing: Standing) => FenceRules.end(standing, fence)
    if (await this.store.run<boolean>(key, act, deadlineMs)) this.deleted += 1
  }

  private async forEachKey(
    run: LeaseRun,
    isOver: () => boolean,
    work: (key: Buffer, deadlineMs: number) => Promise<void>,
  ): Promise<void> {
    const { store, timers } = this
    let failure: unknown
    const paced = async (key: Buffer) => {
      if (isOver()) return
      const beganMs = store.nowMs()
      await work(key, beganMs + KEY_MS_MAX).catch((error) => {
        failure ??= error
      })
      const restMs = beganMs + KEY_MS_MIN - store.nowMs()
      if (restMs > 0 && !isOver()) await sleep(timers, restMs)
    }
    const keys = keysOf(run)
    const limit = Math.min(keys.length, KEYS_OF_ONE_LEASE)
    await forEachLimited(keys.values(), limit, (key) => this.slots.run(() => paced(key)), isOver)
    if (failure !== undefined) throw failure
  }
}
