import type { TransactionAnswer, TransactionParams } from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { type CallOptions, checkNames, OptionNames, signalOf, timeoutOf } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { explainUnsupported } from '../failures'
import type { TransactionBody } from './draft'
import { TransactionGroups } from './transaction-groups'

export type { Transaction, TransactionWriteOptions } from './draft'

/** Runs transactions over any keys: each takes effect as a whole or not at all. */
export class TransactionCalls {
  private groups: TransactionGroups | undefined

  constructor(
    private readonly caller: Caller,
    private readonly atomic: AtomicCalls,
    private readonly timeoutMs: number,
  ) {}

  async run<Result>(body: TransactionBody<Result>, options: CallOptions): Promise<Result> {
    checkNames(options, OptionNames.call)
    const [timeoutMs, signal] = [timeoutOf(options, this.timeoutMs), signalOf(options)]
    this.groups ??= this.open()
    return this.groups.run(body, timeoutMs, signal)
  }

  private open(): TransactionGroups {
    const { session } = this.caller
    const { clock, timers, tuning } = session.ports
    return new TransactionGroups({
      clock,
      timers,
      tuning,
      tracing: this.caller.tracing,
      aborts: session.aborts,
      nodeCount: () => session.nodeCount,
      read: async (key, options) => {
        const { found, stamp } = await this.atomic.find(key, options)
        return { stamp: stamp!, stored: found }
      },
      commit: (params, options) => this.commit(params, options),
      backOff: (attempt) => this.atomic.backOff(attempt),
    })
  }

  private async commit(
    params: TransactionParams,
    options: CallOptions,
  ): Promise<TransactionAnswer> {
    const isOnce = params.writes.length > 0
    try {
      return await this.caller.call('transaction', params, -1, options, { isOnce })
    } catch (error) {
      throw explainUnsupported(error, 'transactions')
    }
  }
}
