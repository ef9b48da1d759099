import { sleep } from '@cassiopeia/env'
import type { Decide, FileStore, FoundRecord, ReadScope, RemovalReceipt } from '@cassiopeia/files'
import type { OpenCalls } from '../connection/open-calls'
import type { AbortListeners } from '../dispatch/abort-listeners'
import type { ClientPorts } from '../options'
import type { KeyCalls } from '../prefixed-client'

export interface FileSession {
  readonly ports: ClientPorts
  readonly calls: OpenCalls
  readonly aborts: AbortListeners<() => void>
  /**
   * A value size that all connected nodes accept, at most 1 MiB.
   * @throws CassioError before `connect`.
   */
  readonly valueBytesMax: number
}

const LEVELS = Object.freeze({ one: 'ONE', most: 'QUORUM', all: 'ALL' } as const)

/** Lets the `files` package store its records as keys of the cluster, through a client. */
export class ClientFileStore implements FileStore {
  /** Once this signal has fired, failed calls are not repeated. */
  signal: AbortSignal | undefined

  constructor(
    private readonly client: KeyCalls,
    private readonly session: Omit<FileSession, 'calls' | 'aborts'>,
  ) {}

  get valueBytesMax(): number {
    return this.session.valueBytesMax
  }

  wallMs(): number {
    return this.session.ports.clock.wallMs()
  }

  randomBytes(length: number): Buffer {
    return this.session.ports.random.bytes(length)
  }

  async pause(ms: number): Promise<void> {
    this.signal?.throwIfAborted()
    await sleep(this.session.ports.timers, ms)
    this.signal?.throwIfAborted()
  }

  read(key: Buffer, scope: ReadScope): Promise<Buffer | undefined> {
    return this.client.get<Buffer>(key, { consistency: LEVELS[scope] })
  }

  async write(key: Buffer, value: Buffer): Promise<void> {
    await this.client.set(key, value, { consistency: 'QUORUM' })
  }

  remove(key: Buffer, timestamp?: string): Promise<RemovalReceipt> {
    return this.client.del(key, { consistency: 'QUORUM', timestamp })
  }

  change<Result>(keys: readonly Buffer[], decide: Decide<Result>): Promise<Result> {
    return this.client.transaction(async (transaction) => {
      const found = await Promise.all(keys.map((key) => transaction.get<Buffer>(key)))
      const { changes, result } = decide(found)
      for (const { key, value, expiresAtMs } of changes) {
        if (value === null) transaction.del(key)
        else transaction.set(key, value, { expiresAtMs })
      }
      return result
    })
  }

  async *scan(prefix: Buffer): AsyncGenerator<FoundRecord, void> {
    const entries = this.client.scan<Buffer>({
      prefix,
      keyEncoding: 'buffer',
      consistency: 'QUORUM',
    })
    for await (const { key, value } of entries) yield { key, value }
  }
}
