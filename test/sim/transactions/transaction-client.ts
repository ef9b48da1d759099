import type { CassioClient, CassioError, Transaction } from '@cassiopeia/client'
import type { OperationRecord, Recorder, TransactionPart } from '../history'
import type { PlannedTransaction } from './draw-transactions'

const NOTHING: TransactionPart = { reads: {}, writes: {} }

/** Thrown by a transaction's function: then it has read, and written nothing. */
class Refusal extends Error {}

/** Makes calls on several keys, and writes down what they have seen and changed. */
export class TransactionClient {
  constructor(
    private readonly client: CassioClient,
    private readonly index: number,
    private readonly recorder: Recorder,
    private readonly nextValue: () => string,
    private readonly sleep: (ms: number) => Promise<void>,
  ) {}

  /** With those that are called at the same moment. */
  async callAll(planned: PlannedTransaction, timeoutMs: number): Promise<void> {
    const all = [planned, ...(planned.beside ?? [])]
    await Promise.all(all.map((each) => this.call(each, 'chaos', timeoutMs)))
  }

  async call(
    planned: PlannedTransaction,
    phase: OperationRecord['phase'],
    timeoutMs: number,
  ): Promise<OperationRecord> {
    const { recorder, index } = this
    const asked = { client: index, phase, verb: 'get', level: 'QUORUM', timeoutMs } as const
    const record = recorder.invoke({ ...asked, key: planned.keys[0]!, transaction: NOTHING })
    try {
      await this.run(planned, record, timeoutMs)
      recorder.complete(record, { outcome: 'ok' })
    } catch (caught) {
      const { code, message, applied } = caught as CassioError
      const outcome = applied === 'none' ? 'fail' : 'unknown'
      recorder.complete(record, { outcome, error: `${code}: ${message}` })
    }
    return record
  }

  private async run(
    { verb, keys, writes, pauseMs = 0, isRefused = false }: PlannedTransaction,
    record: OperationRecord,
    timeoutMs: number,
  ): Promise<void> {
    const { client } = this
    const [key] = keys
    if (verb === 'plainSet') {
      const value = this.nextValue()
      record.transaction = { reads: {}, writes: { [key!]: value } }
      await client.set(key!, value, { timeoutMs, consistency: 'QUORUM' })
    } else if (verb === 'read') {
      const value = await client.get<string>(key!, { timeoutMs, consistency: 'QUORUM' })
      record.transaction = { reads: { [key!]: value ?? null }, writes: {} }
    } else {
      const transact = async (transaction: Transaction) => {
        const found = await Promise.all(keys.map((each) => transaction.get<string>(each)))
        const reads = Object.fromEntries(keys.map((each, i) => [each, found[i] ?? null]))
        if (pauseMs > 0) await this.sleep(pauseMs)
        const changed = keys.slice(0, writes).map((each) => [each, this.nextValue()] as const)
        for (const [each, value] of changed) transaction.set(each, value)
        record.transaction = { reads, writes: isRefused ? {} : Object.fromEntries(changed) }
        if (isRefused) throw new Refusal()
      }
      try {
        await client.transaction(transact, { timeoutMs })
      } catch (error) {
        if (!(error instanceof Refusal)) throw error
      }
    }
  }
}
