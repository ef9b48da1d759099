import {
  CassioError,
  type ClusterMap,
  type ConsistencyCode,
  ConsistencyLevel,
  checkNotColocated,
  DEFAULT_KEYSPACE,
  isKeyspaceKey,
  KEY_BYTES_MAX,
  KEYSPACES_MAX,
  type Keyspace,
  keyspaceByName,
  keyspaceId,
  keyspaceIdOfKey,
  keyspaceNumber,
  keyspacePrefix,
} from '@cassiopeia/protocol'
import { servesSince } from '../../replication/coordinator/keyspace-rules'

/** No keyspace has this id: an id contains a count of creations, which begins at 1. */
const MISSING_ID = keyspaceId({ count: 0, number: KEYSPACES_MAX - 1 })

export interface KeyspacePorts {
  /** Undefined until the cluster has formed. */
  map(): ClusterMap | undefined
  /** The consistency level for requests if neither the client nor the keyspace sets one. */
  readonly defaultLevel: ConsistencyLevel
}

/**
 * The keyspace in which a Redis or HTTP client works. These clients never see a keyspace's 18-byte
 * prefix. All code below the two protocols sees only *whole keys*, which begin with that prefix.
 *
 * The keyspace is identified by its id. Once the keyspace is dropped, this object refuses all keys,
 * even if a new keyspace takes its name or number, or if it is restored under another name.
 */
export class ClientKeyspace {
  /** The prefix of the keyspace's whole keys. Empty for keyspace 0, the default keyspace. */
  readonly prefix: Buffer
  /** The epoch of the cluster map in which the client chose the keyspace. */
  readonly epoch: number
  private checkedMap: ClusterMap | undefined
  private listed: Keyspace | undefined

  constructor(
    private readonly ports: KeyspacePorts,
    readonly id: number = 0,
    readonly name: string = DEFAULT_KEYSPACE,
  ) {
    this.prefix = keyspacePrefix(id)
    this.epoch = id === 0 ? 0 : (ports.map()?.epoch ?? 0)
  }

  get number(): number {
    return keyspaceNumber(this.id)
  }

  get isDropped(): boolean {
    return this.id !== 0 && this.settings === undefined
  }

  /** The consistency level of requests that do not set their own. */
  get level(): ConsistencyCode {
    return ConsistencyLevel[this.settings?.level ?? this.ports.defaultLevel]
  }

  /** The present settings; undefined for keyspace 0, and once the keyspace is dropped. */
  get settings(): Keyspace | undefined {
    if (this.id === 0) return undefined
    const map = this.ports.map()
    if (map !== this.checkedMap) {
      this.checkedMap = map
      this.listed = this.createdKeyspaces().find(
        (each) => each.id === this.id && servesSince(each, this.epoch),
      )
    }
    return this.listed
  }

  /** Returns all keyspaces of the cluster that are not dropped, ordered by number. */
  all(): readonly ClientKeyspace[] {
    const others = this.createdKeyspaces().map(
      ({ id, name }) => new ClientKeyspace(this.ports, id, name),
    )
    return [new ClientKeyspace(this.ports), ...others.sort((a, b) => a.number - b.number)]
  }

  /** Returns the keyspace with a number; undefined if there is none, or if it is dropped. */
  at(number: number): ClientKeyspace | undefined {
    if (number === this.number && !this.isDropped) return this
    if (number === 0) return new ClientKeyspace(this.ports)
    const found = this.createdKeyspaces().find(({ id }) => keyspaceNumber(id) === number)
    return found && new ClientKeyspace(this.ports, found.id, found.name)
  }

  /** Returns the keyspace of a whole key. @throws CassioError CASSIO_NO_KEYSPACE. */
  of(key: Buffer): ClientKeyspace {
    if (!isKeyspaceKey(key)) return this.at(0)!
    const id = keyspaceIdOfKey(key)
    const found = this.at(keyspaceNumber(id))
    if (found?.id === id) return found
    throw new CassioError('CASSIO_NO_KEYSPACE', `the keyspace was dropped; ${this.describeAll()}`)
  }

  /** @throws CassioError CASSIO_NO_KEYSPACE if no keyspace has this name. */
  named(name: string): ClientKeyspace {
    return new ClientKeyspace(this.ports, keyspaceByName(this.ports.map() ?? {}, name)?.id, name)
  }

  /** Returns a stand-in for a keyspace that a client has failed to select. It refuses all keys. */
  missing(name: string): ClientKeyspace {
    return new ClientKeyspace(this.ports, MISSING_ID, name)
  }

  /** @throws CassioError CASSIO_NO_KEYSPACE if the keyspace is dropped. */
  check(): void {
    if (!this.isDropped) return
    const isMissing = this.id === MISSING_ID
    const what = isMissing ? 'could not be selected' : 'was dropped'
    const cure = isMissing
      ? '; select one of these, or run cassio keyspace NAME --create first'
      : ''
    const message = `the keyspace "${this.name}" ${what}; ${this.describeAll()}${cure}`
    throw new CassioError('CASSIO_NO_KEYSPACE', message)
  }

  describeAll(): string {
    const names = this.all().map(({ number, name }) => `${number} (${name})`)
    return `the keyspaces are ${names.join(', ')}`
  }

  /**
   * Puts the keyspace's prefix before a client's key. The empty key stays empty, so that it is
   * refused later, as it is in keyspace 0. @throws CassioError CASSIO_KEY_TOO_LARGE; CASSIO_INVALID
   * if a client in keyspace 0 has sent a keyspace's prefix or a key that is reserved for internal
   * use (`checkNotColocated`).
   */
  wholeKey(key: Buffer): Buffer {
    const bytesMax = KEY_BYTES_MAX - this.prefix.length
    if (this.id === 0) checkNotColocated(key)
    else if (key.length > bytesMax) {
      const message = `the key has ${key.length} bytes; keys in a keyspace have 1 to ${bytesMax}`
      throw new CassioError('CASSIO_KEY_TOO_LARGE', message)
    }
    return key.length === 0 ? key : this.wholePrefix(key)
  }

  /**
   * Puts the keyspace's prefix before a client's key prefix or range bound.
   * @throws CassioError CASSIO_INVALID if a client in keyspace 0 has sent a keyspace's prefix.
   */
  wholePrefix(bytes: Buffer): Buffer {
    if (this.id !== 0) return Buffer.concat([this.prefix, bytes])
    if (!isKeyspaceKey(bytes)) return bytes
    const message = 'keys that begin with the bytes FF 00 and "cassiopeia-k" belong to keyspaces'
    throw new CassioError('CASSIO_INVALID', message, {
      advice: 'Choose the keyspace by its name, and leave these bytes out.',
    })
  }

  private createdKeyspaces(): readonly Keyspace[] {
    return this.ports.map()?.keyspaces?.filter(({ isDropped }) => isDropped !== true) ?? []
  }
}
