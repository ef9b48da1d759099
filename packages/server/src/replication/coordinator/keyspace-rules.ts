import {
  CassioError,
  type ClusterMap,
  collectionSizeOf,
  DEFAULT_EXPIRY,
  EXPIRY_MS_MAX,
  HEADER_KIND,
  isOwnKey,
  KEYSPACE_PREFIX_BYTES,
  type Keyspace,
  keyLengthError,
  keyspaceIdOfKey,
  keyspaceNumber,
  noKeyspaceError,
  type StoredValue,
} from '@cassiopeia/protocol'
import type { HeaderValue } from '../headers/header'

/**
 * Applies the settings of keyspaces to the requests that this node coordinates. Each method takes a
 * key as it is stored, and costs one comparison for nearly all keys of keyspace 0.
 *
 * The cluster's own keys, such as the elements of collections and the records of leases, have
 * neither the time to live nor the quota of their keyspace.
 */
export class KeyspaceRules {
  /** Returns the size of a keyspace with a quota, as the nodes have last reported it. */
  sizeOf: (id: number) => number = () => 0
  private map: Pick<ClusterMap, 'keyspaces'> = {}
  private byNumber: (Keyspace | undefined)[] = []

  constructor(private readonly wallMs: () => number) {}

  setMap(map: ClusterMap): void {
    if (map.keyspaces === this.map.keyspaces) return
    this.map = { ...(map.keyspaces && { keyspaces: map.keyspaces }) }
    this.byNumber = []
    for (const each of map.keyspaces ?? []) this.byNumber[keyspaceNumber(each.id)] = each
  }

  /** Why a request for the key `bytes[from..to)` is refused; undefined if it is not. */
  refusalOf(bytes: Uint8Array, from = 0, to: number = bytes.length): CassioError | undefined {
    const id = keyspaceIdOfKey(bytes, from, to)
    if (id === 0) return undefined
    if (to - from === KEYSPACE_PREFIX_BYTES) return keyLengthError(0)
    return this.refusalById(id)
  }

  /** @returns CASSIO_NO_KEYSPACE if the map lacks the keyspace, or has it as dropped. */
  refusalById(id: number): CassioError | undefined {
    const keyspace = this.byId(id)
    if (id === 0 || (keyspace !== undefined && keyspace.isDropped !== true)) return undefined
    const given = keyspace ? `${JSON.stringify(keyspace.name)} any more` : `with the id ${id}`
    return noKeyspaceError(this.map, given)
  }

  /**
   * Refuses a client whose map is older than the keyspace's name. It has found the id by the former
   * name, which may now be that of another keyspace.
   * @param epoch That of the client's map; 0 if it has none.
   */
  renameRefusalOf(id: number, epoch: number): CassioError | undefined {
    const { renamedEpoch = 0 } = this.byId(id) ?? {}
    if (epoch === 0 || epoch >= renamedEpoch) return undefined
    return noKeyspaceError(this.map, `with the id ${id} and its former name`)
  }

  /** @throws CassioError `refusalOf`. */
  check(key: Uint8Array): void {
    const refusal = this.refusalOf(key)
    if (refusal !== undefined) throw refusal
  }

  /** Why a set of this key is refused: its keyspace is above its quota. */
  quotaRefusalOf(bytes: Uint8Array, from = 0, to: number = bytes.length): CassioError | undefined {
    const keyspace = this.ofUserKey(bytes, from, to)
    if (keyspace?.quotaBytes === undefined) return undefined
    const { id, name, quotaBytes } = keyspace
    const size = this.sizeOf(id)
    if (size <= quotaBytes) return undefined
    const message = `the keyspace ${name} has about ${size} bytes, and a quota of ${quotaBytes}`
    const advice = `Delete keys, or raise the quota: cassio keyspace ${name} --quota SIZE`
    return new CassioError('CASSIO_QUOTA', message, { advice })
  }

  /** @throws CassioError CASSIO_QUOTA if an atomic change adds bytes to a keyspace that is full. */
  checkGrowth(
    key: Uint8Array,
    next: StoredValue | null | undefined,
    found: StoredValue | undefined,
  ): void {
    if (!next || this.ofUserKey(key, 0, key.length)?.quotaBytes === undefined) return
    if (found !== undefined && contentBytesOf(next) <= contentBytesOf(found)) return
    this.checkQuota(key)
  }

  /** @throws CassioError `quotaRefusalOf`. */
  checkQuota(key: Uint8Array): void {
    const refusal = this.quotaRefusalOf(key)
    if (refusal !== undefined) throw refusal
  }

  /** The time to live of a value that is set without one; 0: it does not expire. */
  ttlOf(bytes: Uint8Array, from = 0, to: number = bytes.length): number {
    return this.ofUserKey(bytes, from, to)?.ttlMs ?? 0
  }

  /** Replaces `DEFAULT_EXPIRY` by the expiry that a value of this key gets now. */
  expiryOf(key: Uint8Array, expiryMs: number): number {
    if (expiryMs !== DEFAULT_EXPIRY) return expiryMs
    const ttlMs = this.ttlOf(key)
    return ttlMs === 0 ? 0 : Math.min(Math.floor(this.wallMs()) + ttlMs, EXPIRY_MS_MAX)
  }

  /**
   * Like `expiryOf`, for the SDK's calls. These name no expiry by 0, and "never" by a time to live
   * of Infinity.
   */
  givenExpiryOf(
    key: Uint8Array,
    { expiryMs, ttlMs }: { expiryMs?: number | undefined; ttlMs?: number | undefined },
    wallMs: number,
  ): number {
    if (ttlMs === undefined) return this.expiryOf(key, expiryMs || DEFAULT_EXPIRY)
    if (ttlMs === Number.POSITIVE_INFINITY) return 0
    return Math.min(Math.floor(wallMs) + ttlMs, EXPIRY_MS_MAX)
  }

  private byId(id: number): Keyspace | undefined {
    const keyspace = this.byNumber[keyspaceNumber(id)]
    return keyspace?.id === id ? keyspace : undefined
  }

  private ofUserKey(bytes: Uint8Array, from: number, to: number): Keyspace | undefined {
    const id = keyspaceIdOfKey(bytes, from, to)
    return id === 0 || isOwnKey(bytes, from, to) ? undefined : this.byId(id)
  }
}

function contentBytesOf(value: StoredValue): number {
  if (value.kind !== HEADER_KIND) return value.bytes.length
  return ((value as Partial<HeaderValue>).header?.fields ?? collectionSizeOf(value.bytes)).bytes
}
