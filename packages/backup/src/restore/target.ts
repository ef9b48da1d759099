import type { CallOptions, CassioClient } from '@cassiopeia/client'
import { type Ports, RetryPolicy, sleep } from '@cassiopeia/env'
import {
  CassioError,
  isTransient,
  LEASE_KEY_PREFIX,
  OWN_KEY_PREFIX,
  type PassTimeAnswer,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { loadDecoders } from '../cells/decoders'
import { type Control, controlOf } from '../common/control'
import { retried } from '../copy/retried'

export type RestorePorts = Pick<Ports, 'clock' | 'timers' | 'random'>

const LEASE_RECORDS = Buffer.concat([LEASE_KEY_PREFIX, Buffer.from('r')])
/** The leases are read once for this many keys, or for as many as they list, to bound that cost. */
const BATCH_KEYS_MIN = 10_000

export interface TargetOptions extends CallOptions {
  /** Does not wait for datacenters outside the home. */
  readonly isHomeOnly?: boolean | undefined
}

/** The cluster into which a point is restored. Its calls are repeated while nodes restart. */
export class Target {
  readonly control: Control
  readonly retryPolicy: RetryPolicy
  /** The options of all reads and writes. */
  readonly request: {
    readonly consistency: 'QUORUM' | 'EACH_QUORUM'
    readonly signal: AbortSignal
    readonly timeoutMs?: number
  }
  private readonly ending = new AbortController()

  constructor(
    readonly client: CassioClient,
    readonly ports: RestorePorts,
    { signal, timeoutMs, isHomeOnly }: TargetOptions = {},
  ) {
    this.control = controlOf(client)
    const clock = { nowMs: () => ports.clock.monotonicMs(), pause: this.pause }
    this.retryPolicy = new RetryPolicy(clock, isTransient)
    const signals = [this.ending.signal, ...(signal === undefined ? [] : [signal])]
    this.request = Object.freeze({
      consistency: isHomeOnly || !client.clusterMap().scheme ? 'QUORUM' : 'EACH_QUORUM',
      signal: AbortSignal.any(signals),
      ...(timeoutMs !== undefined && { timeoutMs }),
    })
  }

  readonly pause = (ms: number): Promise<void> => sleep(this.ports.timers, ms)

  retried<Result>(call: () => Promise<Result>): Promise<Result> {
    // The time that was spent on the repository, or on a question, does not count as failure.
    this.retryPolicy.succeeded()
    return retried(this.retryPolicy, call)
  }

  /** Ends all calls. The first reason is the one that `failure` returns. */
  end(reason?: unknown): void {
    this.retryPolicy.stop()
    this.ending.abort(reason ?? null)
  }

  /** Returns the error for the user: calls that `end` has aborted only follow from its reason. */
  failure(error: unknown): unknown {
    const failure = this.ending.signal.reason ?? error
    const isAway = failure instanceof CassioError && failure.code === 'CASSIO_UNAVAILABLE'
    if (!isAway || this.request.consistency === 'QUORUM') return failure
    const advice = 'A restore needs every datacenter. Start the nodes named, or add --home-only.'
    return new CassioError(failure.code, failure.message, { advice, causes: failure.causes })
  }

  /** @throws CassioError CASSIO_ABORTED. */
  checkRunning(): void {
    if (this.request.signal.aborted) {
      throw new CassioError('CASSIO_ABORTED', 'the restore was interrupted')
    }
  }

  /**
   * Returns a time that has passed for this process and for the cluster. By a clock that is ahead,
   * a restore would leave out keys that have not expired, and delete them in the cluster.
   */
  async passedMs(): Promise<number> {
    const { signal } = this.request
    const ask = () => this.control.call<PassTimeAnswer>('pass-time', { ms: 0 }, { signal })
    return Math.min((await this.retried(ask)).stampTimeMs, this.ports.clock.wallMs())
  }

  /** All keys with a prefix, by partition and key. After an error it continues where it was. */
  async *keys(prefix: Buffer, client = this.client): AsyncGenerator<Buffer, void> {
    const { request, retryPolicy } = this
    let after: Buffer | undefined
    retryPolicy.succeeded()
    for (let attempt = 1; ; attempt += 1) {
      try {
        for await (after of client.keys({ ...request, prefix, after, keyEncoding: 'buffer' })) {
          yield after
          attempt = 1
          retryPolicy.succeeded()
        }
        return
      } catch (error) {
        await retryPolicy.afterFailure(error, attempt)
      }
    }
  }

  /**
   * Leaves out the keys that a restore never deletes, and that do not count as data: the cluster's
   * own, and those of leases. Only the root user can read which keys leases have.
   *
   * A lease lists a key before it writes it. So the lists are read after each batch of keys: an
   * earlier read would miss the programs that have started during the scan.
   */
  async *withoutSpared(
    keys: AsyncIterable<Buffer>,
    isRoot: boolean,
    client: CassioClient,
  ): AsyncGenerator<Buffer, void> {
    let leased = new Set<string>()
    const batch: string[] = []
    const takeBatch = async () => {
      if (isRoot) leased = await this.retried(() => this.leasedKeys(client))
      const names = batch.splice(0).filter((name) => !leased.has(name))
      return names.map((name) => Buffer.from(name, 'latin1'))
    }
    for await (const key of keys) {
      if (OWN_KEY_PREFIX.equals(key.subarray(0, OWN_KEY_PREFIX.length))) continue
      batch.push(key.toString('latin1'))
      if (batch.length >= Math.max(BATCH_KEYS_MIN, leased.size)) yield* await takeBatch()
    }
    if (batch.length > 0) yield* await takeBatch()
  }

  /** The keys that leases list, as latin1. */
  private async leasedKeys(client: CassioClient): Promise<Set<string>> {
    const leased = new Set<string>()
    const options = { ...this.request, prefix: LEASE_RECORDS, keyEncoding: 'buffer' } as const
    for await (const { value } of client.scan<Buffer>(options)) {
      const { leaseRecord, leaseKeys } = loadDecoders()
      for (const key of leaseRecord(value).flatMap(leaseKeys)) {
        leased.add(withoutKeyspace(key).toString('latin1'))
      }
    }
    return leased
  }
}
