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
    return claim?.isReadable === false ? claim.changed() : undefined
  }

  /** Called after each run of the function. @returns undefined if it may be committed at once. */
  untilWritable(keys: DraftedKeys): Promise<unknown> | undefined {
    const pending: Claim[] = []
    for (const [name, claim] of this.claims) {
      if (claim.isDone || claim.mode === 'observe') continue
      if (keys.get(name)?.next === undefined) this.order!.keepForReading(claim)
      else if (!claim.isGranted) pending.push(claim)
    }
    if (pending.length === 0) return undefined
    return Promise.all(
      pending.map(async (claim) => {
        while (!claim.isGranted) await claim.changed()
      }),
    )
  }

  release(): void {
    this.isReleased = true
    for (const claim of this.claims.values()) this.order!.release(claim)
  }

  private claimToWrite(key: Key): Key {
    const bytes = encodeKey(key)
    const name = bytes.toString('latin1')
    const known = this.claims.get(name)
    if (known?.mode === 'claim') return key
    this.claim(bytes, name)
    // An earlier run of the function has only read the key.
    if (known !== undefined) this.order!.release(known)
    return key
  }

  private claim(key: Buffer, name: string): Claim | undefined {
    if (this.isReleased) return undefined
    this.order ??= this.openOrder()
    const claim = this.order.claim(key, this)
    this.claims.set(name, claim)
    return claim
  }
}
