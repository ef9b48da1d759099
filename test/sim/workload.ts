import type { CassioClient, CassioError } from '@cassiopeia/client'
import type { Ports } from '@cassiopeia/env'
import { AtomicClient } from './atomic/atomic-client'
import { ConditionalCalls } from './datacenters/conditional-calls'
import { newClient } from './datacenters/new-client'
import { clientName } from './faults'
import { type OperationRecord, orderOf, type Recorder } from './history'
import type { Level, Plan, PlannedOperation } from './plan'
import { TransactionClient } from './transactions/transaction-client'
import type { World } from './world'

/** What a call asks besides its key: a planned operation, or one of the final checks. */
type Asked = Pick<PlannedOperation, 'verb' | 'level' | 'ttlMs'> & { readonly padBytes?: number }

/** One client on a machine of its own, with what it asks written down. */
export class SimClient {
  readonly client: CassioClient
  readonly datacenter: string | undefined
  private readonly ports: Ports
  private readonly conditional: ConditionalCalls
  private readonly atomic: AtomicClient
  private readonly transactions: TransactionClient
  private sequence = 0

  constructor(
    private readonly index: number,
    private readonly plan: Plan,
    world: World,
    private readonly recorder: Recorder,
  ) {
    this.datacenter = plan.sites?.clients[index]
    this.ports = world.clientPorts(clientName(index), this.datacenter)
    const { contactPoints } = world
    const options = { ...plan.client, contactPoints, ports: this.ports }
    this.client = newClient(options, plan.sites, this.datacenter)
    this.conditional = new ConditionalCalls(this.client, recorder, describe)
    const nextValue = () => this.nextValue(0)
    this.atomic = new AtomicClient(this.client, index, recorder, nextValue)
    const sleep = (ms: number) => this.sleep(ms)
    this.transactions = new TransactionClient(this.client, index, recorder, nextValue, sleep)
  }

  /** The planned calls, one after the other, until they are done or `isOver`. */
  async work(isOver: () => boolean): Promise<void> {
    for (const operation of this.plan.operations[this.index]!) {
      await this.sleep(operation.waitMs)
      if (isOver()) return
      const { key, atomic, transaction, condition } = operation
      const { timeoutMs } = this.plan.client
      if (transaction !== undefined) await this.transactions.callAll(transaction, timeoutMs)
      else if (atomic !== undefined) await this.atomic.call(key, atomic, 'chaos', timeoutMs)
      else if (condition === undefined) await this.call(key, operation, 'chaos', timeoutMs)
      else await this.conditional.call(this.ask(key, operation, 'chaos', timeoutMs), condition)
    }
  }

  /** All verbs, on keys of which all replicas must answer, or a quorum, once all is healed. */
  async finish(keys: readonly string[], most: (key: string) => Level, ms: number): Promise<void> {
    for (const key of keys) {
      const level = most(key)
      await this.call(key, { verb: 'get', level: 'QUORUM' }, 'final', ms)
      await this.call(key, { verb: 'get', level }, 'final', ms)
      await this.call(key, { verb: 'set', level }, 'final', ms)
      await this.call(key, { verb: 'get', level: 'ONE' }, 'final', ms)
      await this.call(key, { verb: 'del', level: 'QUORUM' }, 'final', ms)
      await this.call(key, { verb: 'get', level: 'QUORUM' }, 'final', ms)
    }
  }

  /** Reads what atomic calls have left, in the end. */
  async readAtomic(timeoutMs: number): Promise<void> {
    const calls = this.plan.operations.flat().filter(({ atomic }) => atomic !== undefined)
    for (const key of new Set(calls.map((call) => call.key))) {
      await this.atomic.call(key, 'read', 'final', timeoutMs)
    }
    const keys = new Set(
      this.plan.operations.flat().flatMap(({ transaction }) => transaction?.keys ?? []),
    )
    if (keys.size === 0) return
    await this.transactions.call({ verb: 'look', keys: [...keys], writes: 0 }, 'final', timeoutMs)
  }

  /** A read outside of the workload. */
  read(key: string, level: Level, timeoutMs: number): Promise<OperationRecord> {
    return this.call(key, { verb: 'get', level }, 'final', timeoutMs)
  }

  private sleep(ms: number): Promise<void> {
    if (ms <= 0) return Promise.resolve()
    return new Promise((resolve) => this.ports.timers.after(ms, resolve))
  }

  /** The record of a call that is about to begin. */
  private ask(
    key: string,
    { verb, level, ttlMs, padBytes = 0 }: Asked,
    phase: OperationRecord['phase'],
    timeoutMs: number,
  ) {
    const { index, datacenter } = this
    const value = verb === 'set' ? this.nextValue(padBytes) : undefined
    const asked = { client: index, phase, verb, key, level, timeoutMs, value }
    return { ...asked, ...(ttlMs && { ttlMs }), ...(datacenter && { datacenter }) }
  }

  private async call(...call: Parameters<SimClient['ask']>): Promise<OperationRecord> {
    const { client, recorder } = this
    const record = recorder.invoke(this.ask(...call))
    const { key, verb, value, level, timeoutMs, ttlMs } = record
    const options = { consistency: level, timeoutMs }
    try {
      if (verb === 'get') {
        const entry = await client.getEntry<string>(key, options)
        const stamp = entry === undefined ? undefined : orderOf(entry.stamp)
        this.conditional.known.set(key, entry)
        const { value: read, expiresAtMs } = entry ?? {}
        recorder.complete(record, { outcome: 'ok', value: read, stamp, expiresAtMs })
      } else {
        const receipt =
          verb === 'del'
            ? await client.del(key, options)
            : await client.set(key, value, { ...options, ttlMs })
        recorder.complete(record, { outcome: 'ok', stamp: orderOf(receipt.stamp) })
      }
    } catch (caught) {
      const error = caught as CassioError
      const outcome = error.applied === 'none' ? 'fail' : 'unknown'
      recorder.complete(record, { outcome, error: describe(error) })
    }
    return record
  }

  /** `client:sequence`, and the same again as padding: no two writes of a run share a value. */
  private nextValue(padBytes: number): string {
    this.sequence += 1
    const name = `${this.index}:${this.sequence}|`
    return name.padEnd(name.length + padBytes, name)
  }
}

function describe({ code, name, message, causes = [] }: CassioError): string {
  const reasons = causes.map((cause) => `${cause.node} ${cause.code} ${cause.message}`)
  return `${code ?? name}: ${message}${reasons.length > 0 ? ` (${reasons.join('; ')})` : ''}`
}
