import type { Clock } from '@cassiopeia/env'
import type { KeyOrder } from '../dispatch/order/key-order'
import type { Claimant } from '../dispatch/order/lane'
import { encodeKey, type Key } from '../keys/keys'
import type { Transaction, TransactionBody } from './draft'

/** Claims each key that a transaction touches, so that later writes wait: see `KeyOrder.claim`. */
export class KeyClaims implements Claimant {
  readonly laneIds = new Set<number>()
  busySinceMs = Number.POSITIVE_INFINITY
  private order: KeyOrder | undefined
  private isReleased = false

  constructor(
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
            return await draft.get<T>(this.claim(key))
          } finally {
            count(-1)
          }
        },
        set: (key, value, options) => draft.set(this.claim(key), value, options),
        del: (key) => draft.del(this.claim(key)),
      })
    } finally {
      count(1)
    }
  }

  release(): void {
    this.isReleased = true
    this.order?.release(this)
  }

  private claim(key: Key): Key {
    if (this.isReleased) return key
    this.order ??= this.openOrder()
    this.order.claim(encodeKey(key), this)
    return key
  }
}
