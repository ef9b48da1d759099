import { PAGE_BYTES } from '@cassiopeia/backup'
import { StoredValue } from '@cassiopeia/client'
import { DATA_TYPE_BYTES_MAX, EXPIRY_MS_MAX, VALUE_BYTES_MAX } from '@cassiopeia/protocol'
import { type Login, RedisConnection, RedisErrorReply, type Reply } from './connection'
import type { Reason } from './skipped-keys'
import { COLLECTION_TYPES, sourcePages } from './source-pages'
import { SourceStream } from './source-stream'

export interface SourceValue {
  /** The answer of TYPE. */
  readonly type: string
  readonly value: StoredValue
  /** Milliseconds since 1970 by the clock of this machine. */
  readonly expiresAtMs: number | undefined
}

/** A collection that is too large for one value. It has not been read yet. */
export interface SourceCollection extends Pick<SourceValue, 'type' | 'expiresAtMs'> {
  /** @throws RedisErrorReply, for example if the key is replaced meanwhile (`isReplaced`). */
  pages(): AsyncIterable<Buffer>
}

/** The result for a key that is left out of the copy, with the reason. */
export interface Unreadable {
  readonly left: Reason
}

export interface SourcePage {
  readonly keys: readonly Buffer[]
  /** The SCAN cursor for the next page; '0' after the last page. */
  readonly next: string
}

export const SCAN_START = '0'
const PAGE_KEYS = '1000'
/**
 * A key whose MEMORY USAGE exceeds this is never read whole. The bound is far above the cluster's
 * limit for a value, because in Redis small items take many times their own size.
 */
const READ_BYTES_MAX = 16 * VALUE_BYTES_MAX
/** A collection whose MEMORY USAGE exceeds this is read in pages, if the cluster accepts pages. */
const WHOLE_BYTES_MAX = 4 * DATA_TYPE_BYTES_MAX
/** The assumed memory per item, if Redis does not support MEMORY USAGE. */
const ITEM_BYTES = 128
/** A smaller change in the offset of Redis's clock is ignored: it may be a measuring error. */
const SAME_CLOCK_MS = 1_000

/**
 * Reads the keys of a Redis server with ordinary commands. Each value is converted to what the
 * cluster would have stored if a Redis client had written it. If the connection is lost, the next
 * command opens a new one.
 */
export class RedisSource {
  /** Counts connections. After a reconnect Redis may have restarted, which voids SCAN cursors. */
  connections = 0
  /** How far the clock of Redis is ahead of this machine's. */
  clockAheadMs = 0
  private opening: Promise<RedisConnection> | undefined
  private hasExpireTime = true
  private hasMemoryUsage = true

  constructor(private readonly login: Login) {}

  async call(...words: readonly (string | Buffer)[]): Promise<Reply> {
    this.opening ??= this.open()
    return (await this.opening).call(...words)
  }

  async scan(cursor: string): Promise<SourcePage> {
    const reply = await this.call('SCAN', cursor, 'COUNT', PAGE_KEYS)
    const [next, keys] = reply as [Buffer, Buffer[]]
    return { next: next.toString(), keys }
  }

  async size(): Promise<number> {
    return (await this.call('DBSIZE')) as number
  }

  /** Whether the key exists. Also true if Redis refuses to say, as for a key that has moved. */
  async has(key: Buffer): Promise<boolean> {
    return (await this.call('TYPE', key).catch(ifRefused(''))) !== 'none'
  }

  /** The fields of a section of INFO; empty if Redis refuses the command. */
  async info(section: string): Promise<ReadonlyMap<string, string>> {
    const text = await this.call('INFO', section).catch(ifRefused(''))
    const lines = String(text).split(/\r?\n/)
    return new Map(
      lines.flatMap((line) => {
        const at = line.indexOf(':')
        return at > 0 ? [[line.slice(0, at), line.slice(at + 1)] as const] : []
      }),
    )
  }

  /** How long Redis has lacked its master's changes; 0 unless it is a disconnected replica. */
  async staleMs(): Promise<number> {
    const replication = await this.info('replication')
    if (replication.get('master_link_status') !== 'down') return 0
    // Redis rounds the seconds down, and answers -1 if it has never been connected.
    const seconds = Math.max(0, Number(replication.get('master_link_down_since_seconds') ?? 0))
    return 1_000 * (seconds + 1)
  }

  /**
   * Reads a key with its expiry. Returns undefined if the key does not exist.
   *
   * @param reserve Waits until a value of about this size fits into memory.
   */
  async read(
    key: Buffer,
    reserve: (bytes: number) => Promise<void> | undefined,
  ): Promise<SourceValue | SourceCollection | Unreadable | undefined> {
    try {
      const [reply, expiresAtMs, bytes] = await Promise.all([
        this.call('TYPE', key),
        this.expiryOf(key),
        this.memoryOf(key),
      ])
      const type = reply as string
      if (type === 'none' || expiresAtMs === null) return undefined
      const isCollection = type === 'stream' || COLLECTION_TYPES.has(type)
      if (!isCollection && type !== 'string') return { left: { what: 'type', type } }
      const paged = isCollection
        ? { type, expiresAtMs, pages: () => sourcePages(this, key, type) }
        : undefined
      if (paged !== undefined && (await this.sizeOf(key, type, bytes)) > WHOLE_BYTES_MAX) {
        await reserve(4 * PAGE_BYTES)
        return paged
      }
      if (bytes > READ_BYTES_MAX) return { left: { what: 'large' } }
      await reserve(bytes)
      const value = await this.valueOf(key, type)
      if (value === undefined) return undefined
      if (paged !== undefined && value.bytes.length > DATA_TYPE_BYTES_MAX) return paged
      if (value.bytes.length > VALUE_BYTES_MAX) return { left: { what: 'large' } }
      return { type, value, expiresAtMs }
    } catch (error) {
      const { word } = error as RedisErrorReply
      if (!(error instanceof RedisErrorReply)) throw error
      if (isReplaced(error)) return this.read(key, () => undefined)
      if (word === 'MOVED' || word === 'ASK') return { left: { what: 'moved' } }
      if (word === 'NOPERM') return { left: { what: 'denied' } }
      throw error
    }
  }

  close(): void {
    this.opening?.then(
      (connection) => connection.close(),
      () => {},
    )
  }

  private async open(): Promise<RedisConnection> {
    try {
      const connection = await RedisConnection.open(this.login)
      connection.onLost = () => {
        this.opening = undefined
      }
      this.connections += 1
      await this.compareClocks(connection)
      return connection
    } catch (error) {
      this.opening = undefined
      throw error
    }
  }

  private async compareClocks(connection: RedisConnection): Promise<void> {
    const fromMs = Date.now()
    const time = await connection.call('TIME').catch(ifRefused(null))
    if (time === null) return
    const aheadMs = Math.round(wallMsOf(time) - (fromMs + Date.now()) / 2)
    // Keep the offset stable, so that expiry times that were copied earlier still compare equal.
    if (Math.abs(aheadMs - this.clockAheadMs) > SAME_CLOCK_MS) this.clockAheadMs = aheadMs
  }

  /** Returns a key's expiry time; undefined if it has none, and null if it does not exist. */
  private async expiryOf(key: Buffer): Promise<number | undefined | null> {
    if (this.hasExpireTime) {
      try {
        return this.expiryFrom((await this.call('PEXPIRETIME', key)) as number, 0)
      } catch (error) {
        // Redis supports this command from version 7.0.
        if (!isUnknown(error)) throw error
        this.hasExpireTime = false
      }
    }
    const [time, ttlMs] = await Promise.all([this.call('TIME'), this.call('PTTL', key)])
    return this.expiryFrom(ttlMs as number, wallMsOf(time))
  }

  private expiryFrom(answerMs: number, sinceMs: number): number | undefined | null {
    if (answerMs === -2) return null
    if (answerMs < 0) return undefined
    const expiryMs = Math.floor(sinceMs + answerMs - this.clockAheadMs)
    return Math.min(EXPIRY_MS_MAX, Math.max(1, expiryMs))
  }

  /** Returns the key's MEMORY USAGE, or 0 if Redis does not support that command. */
  private async memoryOf(key: Buffer): Promise<number> {
    if (!this.hasMemoryUsage) return 0
    try {
      return ((await this.call('MEMORY', 'USAGE', key)) as number | null) ?? 0
    } catch (error) {
      if (!isUnknown(error)) throw error
      this.hasMemoryUsage = false
      return 0
    }
  }

  /** Without MEMORY USAGE, the size is estimated from the number of items. */
  private async sizeOf(key: Buffer, type: string, memoryBytes: number): Promise<number> {
    if (this.hasMemoryUsage) return memoryBytes
    const command = COLLECTION_TYPES.get(type)?.count ?? 'XLEN'
    return ITEM_BYTES * ((await this.call(command, key).catch(ifRefused(0))) as number)
  }

  private async valueOf(key: Buffer, type: string): Promise<StoredValue | undefined> {
    if (type === 'string') {
      const bytes = (await this.call('GET', key)) as Buffer | null
      return bytes === null ? undefined : new StoredValue('untyped', bytes)
    }
    if (type === 'stream')
      return new StoredValue('dataType', await new SourceStream(this, key).whole())
    const { whole, store } = COLLECTION_TYPES.get(type)!
    const parts = (await this.call(whole[0], key, ...whole.slice(1))) as readonly Buffer[]
    return parts.length === 0 ? undefined : new StoredValue('dataType', store(parts))
  }
}

/** Whether a command failed because a client has just replaced its key or consumer group. */
export function isReplaced(error: unknown): boolean {
  if (!(error instanceof RedisErrorReply)) return false
  return ['WRONGTYPE', 'NOGROUP'].includes(error.word) || error.message.includes('no such key')
}

function wallMsOf(time: Reply): number {
  const [seconds, microseconds] = (time as Buffer[]).map(Number)
  return seconds! * 1_000 + microseconds! / 1_000
}

/** Whether Redis does not know the command, or does not allow it for this user. */
export function isUnknown(error: unknown): boolean {
  return (
    error instanceof RedisErrorReply &&
    /^ERR unknown|not supported|^NOPERM.* run /i.test(error.message)
  )
}

/** Makes an error handler that returns `instead` if Redis answers with an error reply. */
export function ifRefused<Value>(instead: Value): (error: unknown) => Value {
  return (error) => {
    if (error instanceof RedisErrorReply) return instead
    throw error
  }
}
