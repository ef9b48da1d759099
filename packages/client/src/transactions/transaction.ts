import { bindContext } from '@cassiopeia/env'
import { CassioError, type TransactionAnswer, type TransactionParams } from '@cassiopeia/protocol'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { type CallOptions, checkNames, OptionNames, signalOf, timeoutOf } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { CLAIMED } from '../dispatch/order/places'
import { ANY_NODE } from '../dispatch/routing-policy'
import type { Transaction } from './draft'
import { KeyClaims } from './key-claims'
import { TransactionGroups } from './transaction-groups'
import { type OpenTransaction, TransactionScope } from './transaction-scope'

export type { Transaction, TransactionWriteOptions } from './draft'
export type { OpenTransaction } from './transaction-scope'

/** Runs transactions over any keys: each takes effect as a whole or not at all. */
export class TransactionCalls {
  private groups: TransactionGroups | undefined

  constructor(
    private readonly caller: Caller,
    private readonly atomic: AtomicCalls,
    private readonly timeoutMs: number,
  ) {}

  /**
   * Runs a transaction. If it fails for a missing keyspace and nothing was applied, the client's
   * cluster map may be old. The transaction then runs again if the latest map has a new id for one
   * of its keyspaces.
   * @param keyspace The keyspace of the keys for which `body` names none.
   */
  async run<Result>(
    body: (transaction: OpenTransaction) => Result | Promise<Result>,
    options: CallOptions,
    keyspace?: string,
  ): Promise<Result> {
    checkNames(options, OptionNames.call)
    const [timeoutMs, signal] = [timeoutOf(options, this.timeoutMs), signalOf(options)]
    this.groups ??= this.open()
    const { session } = this.caller
    const dispatcher = () => session.calls.resume(() => session.dispatcher())
    const maps = () => session.calls.resume(() => session.maps())
    const { clock } = session.ports
    const endMs = clock.monotonicMs() + timeoutMs
    const leftMs = () => Math.max(1, Math.ceil(endMs - clock.monotonicMs()))
    const number = session.deferredCalls.nextNumber()
    for (let limitMs = timeoutMs; ; limitMs = leftMs()) {
      const scope = new TransactionScope(() => dispatcher().view)
      const scoped = bindContext((whole: Transaction) => {
        const result = body(scope.open(whole, keyspace))
        return result instanceof Promise ? result.then((value) => scope.checked(value)) : result
      })
      const claims = new KeyClaims(number, () => dispatcher().order, clock)
      try {
        return await this.groups.run((draft) => claims.run(scoped, draft), limitMs, signal, claims)
      } catch (error) {
        if (!scope.usesKeyspaces || !lacksKeyspace(error)) throw error
        if (!scope.isOutdated) await maps().fetchLatest(leftMs(), signal)
        if (scope.isOutdated) continue
        scope.checkNames()
        throw error
      } finally {
        claims.release()
      }
    }
  }

  private open(): TransactionGroups {
    const { session } = this.caller
    const { clock, timers, random, tuning } = session.ports
    return new TransactionGroups({
      clock,
      timers,
      random,
      tuning,
      inFlightMax: this.caller.settings.inFlightMax,
      tracing: this.caller.tracing,
      aborts: session.aborts,
      nodeCount: () => session.nodeCount,
      read: async (key, options) => {
        const { found, stamp } = await this.atomic.find(key, { ...options, hold: CLAIMED })
        return { stamp: stamp!, stored: found }
      },
      commit: (params, options) => session.calls.resume(() => this.commit(params, options)),
      backOff: (attempt) => this.atomic.backOff(attempt),
    })
  }

  private async commit(
    params: TransactionParams,
    options: CallOptions,
  ): Promise<TransactionAnswer> {
    const isOnce = params.writes.length > 0
    return await this.caller.call('transaction', params, ANY_NODE, options, { isOnce })
  }
}

function lacksKeyspace(error: unknown): boolean {
  if (!(error instanceof CassioError)) return false
  return error.code === 'CASSIO_NO_KEYSPACE' && error.applied === 'none'
}
