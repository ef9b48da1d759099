import type { Clock } from '@cassiopeia/env'
import { KeyMap } from '@cassiopeia/protocol'
import type { KeyOrder } from '../dispatch/order/key-order'
import type { Claim, Claimant } from '../dispatch/order/places'
import { encodeKey, type Key } from '../keys/keys'
import type { DraftedKeys, Transaction, TransactionBody } from './draft'

/**
 * Keeps a transaction in the order of its client's calls, by a claim on each key that it touches.
 * Its reads wait for the earlier writes, and its commit also for the earlier reads of the keys that
 * it changes. Later calls wait for the claims: see `call-queue`.
 */
export class KeyClaims implements Claimant {
  busySinceMs = Number.POSITIVE_INFINITY
  /** By the key's bytes as latin1. */
  private readonly claims = new KeyMap<Claim>()
  private order: KeyOrder | undefined
  private isReleased = false

  constructor(
    readonly number: number,
    private readonly openOrder: () => KeyOrder,
    private readonly clock: Clock,
  ) {}

  async run<Result>(body: TransactionBody<Result>, draft: Transaction): Promise<Result> {
    let waits = 0
    const count = (change: number) => {
      waits += change
      this.busySinceMs = waits > 0 ? Number.POSITIVE_INFINITY : this.clock.monotonicMs()
    }
    count(0)
    try {
      return await body({
        get: async <T>(key: Key) => {
          count(1)
          try {
            return await draft.get<T>(key)
          } finally {
            count(-1)
          }
        },
        set: (key, value, options) => draft.set(this.claimToWrite(key), value, options),
        del: (key) => draft.del(this.claimToWrite(key)),
      })
    } finally {
      count(1)
    }
  }

  /** Claims a key. @returns undefined if the key may be read at once. */
  untilReadable(key: Buffer, name: string): Promise<void> | undefined {
    const claim = this.claims.get(name) ?? this.claim(key, name)
    if (claim === undefined || claim.isReadable) return undefined
    return claim.hasLapsed ? this.catchUp(key, name) : claim.changed()
  }

  /** Called after each run of the function. @returns undefined if it may be committed at once. */
  untilWritable(keys: DraftedKeys): Promise<unknown> | undefined {
    const pending: Promise<void>[] = []
    for (const [name, claim] of this.claims) {
      const drafted = keys.get(name)
      if (drafted?.next === undefined) {
        if (!claim.isDone && claim.mode === 'claim') this.order!.keepForReading(claim)
      } else if (!claim.isGranted) {
        pending.push(claim.hasLapsed ? this.catchUp(drafted.key, name) : claim.untilGranted())
      }
    }
    return pending.length === 0 ? undefined : Promise.all(pending)
  }

  release(): void {
    this.isReleased = true
    for (const claim of this.claims.values()) this.order!.release(claim)
  }

  private claimToWrite(key: Key): Key {
    const bytes = encodeKey(key)
    const name = bytes.toString('latin1')
    const known = this.claims.get(name)
    if (known?.mode === 'claim' || known?.hasLapsed) return key
    this.claim(bytes, name)
    // An earlier run of the function has only read the key.
    if (known !== undefined) this.order!.release(known)
    return key
  }

  /**
   * Waits for the earlier calls on a key whose claim has lapsed before its turn. The new claim then
   * ends, since the function may wait for later calls in its next run too.
   */
  private async catchUp(key: Buffer, name: string): Promise<void> {
    const claim = this.claim(key, name)
    if (claim === undefined) return
    await claim.untilGranted()
    claim.hasLapsed = true
    this.order!.release(claim)
  }

  private claim(key: Buffer, name: string): Claim | undefined {
    if (this.isReleased) return undefined
    this.order ??= this.openOrder()
    const claim = this.order.claim(key, this)
    this.claims.set(name, claim)
    return claim
  }
}
