import { type Login, RedisConnection, RedisErrorReply, type Reply } from './connection'
import { ifRefused } from './source'

export interface ChangeHandlers {
  readonly onChanged: (key: Buffer) => void
  /** Called when all keys were deleted. */
  readonly onFlushed: () => void
}

/**
 * Reports the keys that change in a Redis, using its invalidation messages for client-side caching
 * (CLIENT TRACKING, since Redis 6). Redis sends such a message when a key is written, deleted,
 * evicted or expires. The message has only the key's name, not its database.
 */
export class ChangeFeed {
  private constructor(private readonly connection: RedisConnection) {}

  /**
   * @returns undefined when Redis does not support tracking, or forbids it for this user.
   * @throws CassioError
   */
  static async open(login: Login, handlers: ChangeHandlers): Promise<ChangeFeed | undefined> {
    const connection = await RedisConnection.open(login)
    connection.onPush = (message) => handlePush(message, handlers)
    try {
      await connection.call('HELLO', '3')
      // Subscribe, because Redis limits output buffers only for subscribers. Otherwise a stalled
      // import could fill the memory of Redis.
      await connection.call('SUBSCRIBE', '__redis__:invalidate').catch(ifRefused(null))
      await connection.call('CLIENT', 'TRACKING', 'ON', 'BCAST')
      return new ChangeFeed(connection)
    } catch (error) {
      connection.close()
      if (error instanceof RedisErrorReply) return undefined
      throw error
    }
  }

  /**
   * Resolves once every change that Redis acknowledged before this call has been reported.
   * @throws CassioError
   */
  async caughtUp(): Promise<void> {
    // Redis sends invalidations at the end of an event loop pass, after the replies. The second
    // PING is answered in a later pass, so all earlier invalidations have arrived by then.
    await this.connection.call('PING')
    await this.connection.call('PING')
  }

  close(): void {
    this.connection.close()
  }
}

function handlePush(
  [kind, keys]: readonly Reply[],
  { onChanged, onFlushed }: ChangeHandlers,
): void {
  if (String(kind) !== 'invalidate') return
  if (keys === null) onFlushed()
  else for (const key of keys as readonly Buffer[]) onChanged(key)
}
