import { setTimeout as sleep } from 'node:timers/promises'
import { readEntry } from '@cassiopeia/backup'
import { type RetryClock, RetryPolicy } from '@cassiopeia/env'
import {
  isTransient,
  KeyMap,
  VALUE_BYTES_DEFAULT,
  ValueKind,
  valueBytesMax,
} from '@cassiopeia/protocol'
import type { CopyTarget, TransferRequest } from '../common/client'
import { KeySet } from '../common/key-set'
import type { Progress } from '../common/progress'
import { prefixed } from '../import/run-import'
import { compareKey } from './compare-key'
import type { Login } from './connection'
import { readable, reasonOf, whileReplaced } from './copy-redis'
import { KeyWorkQueue, type Work } from './key-work-queue'
import { SkippedKeys } from './skipped-keys'
import { RedisSource, SCAN_START } from './source'

export type RedisDifference = 'missing' | 'value' | 'expiry' | 'extra'

export interface RedisVerifyOptions {
  readonly login: Login
  readonly request: TransferRequest
  readonly prefix: string
  /** Whether to also report keys that have the prefix in the cluster, but are not in Redis. */
  readonly extra: boolean
  readonly signal: AbortSignal
  readonly clock: RetryClock
  readonly onProgress: (progress: () => Progress) => void
}

/** A key counts as different only after this many comparisons, as a write may be in flight. */
const COMPARISONS = 4
const COMPARE_AGAIN_MS = 500
/** The tolerance for expiry times. Before 7.0, Redis reports only the remaining time to live. */
const SAME_EXPIRY_MS = 1_000

/** Compares all keys of a Redis with those of the cluster. */
export class RedisVerify {
  /** The number of keys of Redis that were compared. */
  compared = 0
  /** Whether Redis was a replica without its master when the comparison began or ended. */
  isStale = false
  /** The keys that were left out of the comparison. */
  readonly left = new SkippedKeys()
  /** The differences found, by the key's name in Redis. */
  readonly differences = new KeyMap<RedisDifference>()
  private bytes = 0
  private readonly source: RedisSource
  private readonly retryPolicy: RetryPolicy
  private readonly seen = new KeySet()

  constructor(
    private readonly target: CopyTarget,
    private readonly options: RedisVerifyOptions,
  ) {
    this.source = new RedisSource(options.login)
    this.retryPolicy = new RetryPolicy(options.clock, isTransient)
  }

  /** @returns false if it was interrupted. */
  async run(): Promise<boolean> {
    const { signal, extra } = this.options
    try {
      await this.inspect()
      await this.compareAll(this.listed())
      if (extra) await this.compareAll(this.others())
      for (
        let pass = 1;
        pass < COMPARISONS && this.differences.size > 0 && !signal.aborted;
        pass += 1
      ) {
        await sleep(COMPARE_AGAIN_MS, undefined, { signal }).catch(() => {})
        await this.compareAll([[...this.differences.keys()].map((id) => Buffer.from(id, 'latin1'))])
      }
      if (!signal.aborted) await this.inspect()
      return !signal.aborted
    } finally {
      this.source.close()
    }
  }

  private async inspect(): Promise<void> {
    this.isStale ||= (await this.retry(() => this.source.staleMs())) > 0
  }

  private async compareAll(
    pages: AsyncIterable<readonly Buffer[]> | Iterable<readonly Buffer[]>,
  ): Promise<void> {
    const work = new KeyWorkQueue((...job) => this.attempt(...job))
    try {
      for await (const page of pages) {
        for (const key of page) work.add(key, false)
        await work.untilBelowLimit()
        if (this.options.signal.aborted) return
      }
      await work.done()
    } finally {
      await work.stop()
    }
  }

  private async *listed(): AsyncGenerator<readonly Buffer[]> {
    const size = await this.retry(() => this.source.size())
    let listed = 0
    for (let cursor = SCAN_START; ; ) {
      const { keys, next } = await this.retry(() => this.source.scan(cursor))
      // SCAN may return a key twice.
      const fresh = keys.filter((key) => this.seen.add(key) !== undefined)
      listed += fresh.length
      this.compared = listed
      yield fresh
      const share = Math.min(1, listed / Math.max(1, size))
      this.options.onProgress(() => ({ keys: listed, bytes: this.bytes, share }))
      if (next === SCAN_START) return
      cursor = next
    }
  }

  /** Keys of the cluster that SCAN did not return. */
  private async *others(): AsyncGenerator<readonly Buffer[]> {
    const { prefix } = this.options
    for await (const name of this.target.keys({ keyEncoding: 'buffer', prefix })) {
      const key = name.subarray(Buffer.byteLength(prefix))
      if (!this.seen.has(key)) yield [key]
    }
  }

  private async attempt(...[key, , reserve]: Parameters<Work>): Promise<void> {
    const compare = () => whileReplaced(() => this.compare(key, reserve))
    const difference = await this.retry(compare).catch((error) => {
      const reason = reasonOf(error, key)
      if (reason === undefined) throw error
      this.left.note(key, reason)
      return undefined
    })
    const id = key.toString('latin1')
    if (difference === undefined) this.differences.delete(id)
    else this.differences.set(id, difference)
  }

  private async compare(
    key: Buffer,
    reserve: Parameters<Work>[2],
  ): Promise<RedisDifference | undefined> {
    const { request, prefix } = this.options
    const name = prefixed(key, prefix)
    const { target } = this
    const found = await this.source.read(key, reserve)
    if (found === undefined) return (await readEntry(target, name, request)) && 'extra'
    if ('left' in found) {
      this.left.note(key, found.left)
      return undefined
    }
    this.left.note(key, undefined)
    const there = await compareKey(target, name, found, request, this.retryPolicy)
    if (there === undefined) {
      if (!('value' in found)) return 'missing'
      const { kind, bytes } = found.value
      if (bytes.length <= valueBytesMax(ValueKind[kind], VALUE_BYTES_DEFAULT)) return 'missing'
      // Nodes refuse a value this large by default, so report it as skipped rather than missing.
      this.left.note(key, { what: 'large' })
      return undefined
    }
    this.bytes += there.bytes
    if (!there.isSameValue) return 'value'
    return isSameExpiry(found.expiresAtMs, there.expiresAtMs) ? undefined : 'expiry'
  }

  private retry<Result>(call: () => Promise<Result>): Promise<Result> {
    return this.retryPolicy.run(call, readable)
  }
}

function isSameExpiry(expiresAtMs: number | undefined, there: number | undefined): boolean {
  if (expiresAtMs === undefined || there === undefined) return expiresAtMs === there
  return Math.abs(expiresAtMs - there) <= SAME_EXPIRY_MS
}
