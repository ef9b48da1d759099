import type { ClientAccount, ClientKeyspace, KeyService } from '@cassiopeia/kv'
import { type ConsistencyCode, ConsistencyLevel } from '@cassiopeia/protocol'
import type { RespVersion } from './protocol/reply'
import type { Subscriptions } from './pubsub/channels'
import type { WatchedKeys } from './watching/watched-keys'

export type Strength = ReturnType<KeyService['strengthOf']>

/**
 * The state of one client's connection: its protocol version, keyspace, consistency level, name,
 * transaction and subscriptions. Pure.
 */
export class ClientState {
  version: RespVersion = 2
  keyspace: ClientKeyspace
  /** The consistency level that the client has chosen, or else that of its keyspace. */
  level: ConsistencyCode
  /** How `level` compares with a majority of a key's replicas. Set before each request. */
  strength: Strength = 'majority'
  /** Set by `CLIENT SETNAME`; `library` is set by `CLIENT SETINFO`. */
  name = ''
  readonly library = new Map<string, string>()
  /** The commands that the client has queued since MULTI. */
  transaction: { readonly commandCount: number; release(): void } | undefined
  /** The keys that the client has named in WATCH. */
  watched: WatchedKeys | undefined
  subscribed: Subscriptions | undefined
  /** The transaction whose commands EXEC is running one by one. They must not block. */
  executing: { readonly commandCount: number } | undefined
  /** Whether a command such as BLPOP is waiting for other clients. */
  isBlocked = false
  /** When the client last sent something, on the node's monotonic clock. */
  receivedMs = 0
  /** When the node last sent something to the client. */
  sentMs = 0
  lastCommand = 'NULL'
  private chosenLevel: ConsistencyCode | undefined

  /** @param account Counts the memory of the client's MULTI, subscriptions and blocked command. */
  constructor(
    readonly account: ClientAccount,
    private readonly firstKeyspace: ClientKeyspace,
  ) {
    this.keyspace = firstKeyspace
    this.level = firstKeyspace.level
  }

  get subscriptions(): number {
    const { subscribed } = this
    return subscribed === undefined ? 0 : subscribed.channels.size + subscribed.patterns.size
  }

  /**
   * Whether all commands take effect in their order. If not, only those of each key do. A client
   * gives the order up by choosing a level below a majority. Reads of one replica cannot show it.
   */
  get keepsOrder(): boolean {
    if (this.strength !== 'less') return true
    const { ONE, LOCAL_ONE } = ConsistencyLevel
    return this.chosenLevel === undefined && this.level !== ONE && this.level !== LOCAL_ONE
  }

  /** Selects a keyspace. Also call it before each request: the keyspace's level may change. */
  select(keyspace: ClientKeyspace): void {
    this.keyspace = keyspace
    this.level = this.levelIn(keyspace)
  }

  levelIn(keyspace: ClientKeyspace): ConsistencyCode {
    return this.chosenLevel ?? keyspace.level
  }

  chooseLevel(level: ConsistencyCode): void {
    this.chosenLevel = level
    this.level = level
  }

  unwatch(): void {
    this.watched?.release()
    this.watched = undefined
  }

  /** Drops the queued commands and the watched keys. */
  discard(): void {
    this.transaction?.release()
    this.transaction = undefined
    this.unwatch()
  }

  /** Resets what the client has chosen, as for a new connection. */
  protected resetChoices(): void {
    this.version = 2
    this.chosenLevel = undefined
    this.select(this.firstKeyspace)
    this.name = ''
    this.discard()
  }
}
