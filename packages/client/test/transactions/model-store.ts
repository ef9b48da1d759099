import type { KeyedRandom, SimProcess, Simulation } from '@cassiopeia/env'
import {
  CassioError,
  type StampText,
  type TransactionAnswer,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { CallOptions } from '../../src/call-options'
import { AbortListeners } from '../../src/dispatch/abort-listeners'
import type { FoundKey } from '../../src/transactions/draft'
import { TransactionGroups } from '../../src/transactions/transaction-groups'

/** Of each hundred calls, how many go wrong. */
export interface StoreFaults {
  readonly refused?: number
  /** The answer is lost: half of these commits are applied. */
  readonly lost?: number
  readonly slow?: number
}

const ABSENT: FoundKey = { stamp: '0'.repeat(32), stored: undefined }

/** A cluster as clients see it when they read keys and commit: one map, and time that passes. */
export class ModelStore {
  readonly found = new Map<string, FoundKey>()
  /** The values that were ever written, in order. */
  readonly written: string[] = []
  readonly commits: TransactionParams[] = []
  reads = 0
  /** Called when a commit arrives; may throw. */
  onCommit: (params: TransactionParams) => void = () => {}
  onRead: (name: string) => Promise<void> | undefined = () => undefined
  /** How much longer the next commit is on its way. */
  nextCommitDelayMs = 0
  private version = 0
  private readonly random: KeyedRandom

  constructor(
    private readonly simulation: Simulation,
    private readonly faults: StoreFaults = {},
  ) {
    this.random = simulation.random('store')
  }

  client({ ports }: SimProcess): TransactionGroups {
    const { clock, timers, random } = ports
    return new TransactionGroups({
      ...{ clock, timers, aborts: new AbortListeners((end) => end()), nodeCount: () => 1 },
      random,
      inFlightMax: 10_000,
      read: (key, options) => this.read(key, options),
      commit: (params, options) => this.commit(params, options),
      backOff: (attempt) => this.simulation.sleep(this.random.unit() * Math.min(2 ** attempt, 128)),
    })
  }

  private async read(key: Buffer, options: CallOptions): Promise<FoundKey> {
    const name = key.toString('latin1')
    this.reads += 1
    await this.travel(options)
    await this.onRead(name)
    const found = this.found.get(name) ?? ABSENT
    await this.travel(options)
    return found
  }

  private async commit(
    params: TransactionParams,
    options: CallOptions,
  ): Promise<TransactionAnswer> {
    this.commits.push(params)
    const delayMs = this.nextCommitDelayMs
    this.nextCommitDelayMs = 0
    if (delayMs > 0) await this.simulation.sleep(delayMs)
    await this.travel(options)
    if (this.happens(this.faults.refused)) throw new CassioError('CASSIO_UNAVAILABLE', 'refused')
    const isLost = this.happens(this.faults.lost)
    if (isLost && this.random.chance(0.5)) throw lost()
    this.onCommit(params)
    const applied = params.reads.every(({ key, stamp, isThere }) => {
      const found = this.found.get(key.toString('latin1')) ?? ABSENT
      return found.stamp === stamp && (found.stored !== undefined) === isThere
    })
    if (applied) this.apply(params)
    if (isLost) throw lost()
    await this.travel(options)
    return { applied }
  }

  private apply({ writes }: TransactionParams): void {
    this.version += 1
    const stamp: StampText = this.version.toString(16).padStart(32, '0')
    for (const { key, value } of writes) {
      this.found.set(key.toString('latin1'), { stamp, stored: value ?? undefined })
      if (value !== null) this.written.push(value.bytes.toString())
    }
  }

  private async travel({ timeoutMs = 0 }: CallOptions): Promise<void> {
    const isSlow = this.happens(this.faults.slow)
    const ms = isSlow ? this.random.between(50, 1_000) : this.random.between(0.2, 2)
    await this.simulation.sleep(Math.min(ms, timeoutMs + 10))
    if (ms > timeoutMs) throw new CassioError('CASSIO_TIMEOUT', 'late', { applied: 'unknown' })
  }

  private happens(share = 0): boolean {
    return this.random.chance(share / 100)
  }
}

function lost(): CassioError {
  return new CassioError('CASSIO_CONNECTION', 'the answer was lost', { applied: 'unknown' })
}
