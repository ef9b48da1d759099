import type { HeaderValue } from '@cassiopeia/collections'
import {
  CassioError,
  type ClusterMap,
  collectionSizeOf,
  DEFAULT_EXPIRY,
  EXPIRY_MS_MAX,
  HEADER_KIND,
  KEYSPACE_PREFIX_BYTES,
  type Keyspace,
  keyLengthError,
  keyspaceIdOfKey,
  keyspaceNumber,
  kindOfKey,
  noKeyspaceError,
  type StoredValue,
} from '@cassiopeia/protocol'

/**
 * Whether a client may still use a keyspace that it chose, by name or number, when the cluster map
 * had this `epoch`. It may not if the keyspace was dropped or renamed since. Renaming happens when
 * `undrop --as` restores a dropped keyspace with its old id under a new name. The old name may
 * belong to another keyspace by then, so earlier clients must still see the keyspace as dropped.
 *
 * All protocols use this rule. The SDK sends its epoch. For Redis and HTTP, `ClientKeyspace` keeps
 * the epoch. A running request remembers `KeyspaceRules.epoch` from its start, because the map of
 * its node may be outdated.
 */
export function servesSince({ isDropped, renamedEpoch = 0 }: Keyspace, epoch: number): boolean {
  return isDropped !== true && renamedEpoch <= epoch
}

/** Returns the epoch that `KeyspaceRules.forwarded` has added to a call, if there is one. */
export function epochIn(params: unknown): number | undefined {
  const { epoch } = (params ?? {}) as { readonly epoch?: number }
  return Number.isSafeInteger(epoch) ? epoch : undefined
}

/**
 * Applies the settings of keyspaces to the requests that this node coordinates. Keys are in their
 * stored form, with the keyspace's prefix. For nearly all keys of keyspace 0, a check costs only
 * one comparison.
 */
export class KeyspaceRules {
  /** Returns the size of a keyspace with a quota, as the nodes have last reported it. */
  sizeOf: (id: number) => number = () => 0
  /** The epoch of the cluster map that these keyspaces come from; 0 before the first map. */
  epoch = 0
  private map: Pick<ClusterMap, 'keyspaces'> = {}
  private byNumber: (Keyspace | undefined)[] = []

  constructor(private readonly wallMs: () => number) {}

  setMap(map: ClusterMap): void {
    if (map.keyspaces === this.map.keyspaces) return
    this.epoch = map.epoch
    this.map = { ...(map.keyspaces && { keyspaces: map.keyspaces }) }
    this.byNumber = []
    for (const each of map.keyspaces ?? []) this.byNumber[keyspaceNumber(each.id)] = each
  }

  /** The fields that a forwarded call gets, so that the other node can apply `servesSince`. */
  get forwarded(): { readonly epoch?: number } {
    return this.epoch === 0 ? {} : { epoch: this.epoch }
  }

  /**
   * Why a request for the key `bytes[from..to)` is refused; undefined if it is not.
   * @param epoch The value of `this.epoch` when the request began. Defaults to the current value.
   */
  refusalOf(
    bytes: Uint8Array,
    from = 0,
    to: number = bytes.length,
    epoch?: number,
  ): CassioError | undefined {
    const id = keyspaceIdOfKey(bytes, from, to)
    if (id === 0) return undefined
    if (to - from === KEYSPACE_PREFIX_BYTES) return keyLengthError(0)
    return this.refusalById(id, epoch)
  }

  /** @returns CASSIO_NO_KEYSPACE if the map lacks the keyspace, or `servesSince` is false. */
  refusalById(id: number, epoch: number = this.epoch): CassioError | undefined {
    const keyspace = this.byId(id)
    if (id === 0 || (keyspace !== undefined && servesSince(keyspace, epoch))) return undefined
    if (keyspace === undefined) return noKeyspaceError(this.map, `with the id ${id}`)
    const dropped = `${JSON.stringify(keyspace.name)} any more`
    const renamed = `with the id ${id} and its former name`
    return noKeyspaceError(this.map, keyspace.isDropped === true ? dropped : renamed)
  }

  /** @throws the CassioError that `refusalOf` returns, if any. */
  check(key: Uint8Array, epoch?: number): void {
    const refusal = this.refusalOf(key, 0, key.length, epoch)
    if (refusal !== undefined) throw refusal
  }

  /** Returns CASSIO_QUOTA if the key's keyspace is above its quota. */
  quotaRefusalOf(bytes: Uint8Array, from = 0, to: number = bytes.length): CassioError | undefined {
    return this.quotaRefusalIn(this.ofUserKey(bytes, from, to))
  }

  /** Like `quotaRefusalOf`, for the keyspace with this id. */
  quotaRefusalById(id: number): CassioError | undefined {
    return this.quotaRefusalIn(this.byId(id))
  }

  private quotaRefusalIn(keyspace: Keyspace | undefined): CassioError | undefined {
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

  /** @throws the CassioError that `quotaRefusalOf` returns, if any. */
  checkQuota(key: Uint8Array): void {
    const refusal = this.quotaRefusalOf(key)
    if (refusal !== undefined) throw refusal
  }

  /** The default time to live of the key's keyspace; 0 if values do not expire. */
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
   * Like `expiryOf`, for the SDK's calls. There an `expiryMs` of 0 asks for the keyspace's default,
   * and a `ttlMs` of Infinity means that the value never expires.
   */
  givenExpiryOf(
    key: Uint8Array,
    { expiryMs, ttlMs }: { expiryMs?: number | undefined; ttlMs?: number | undefined },
  ): number {
    if (ttlMs === undefined) return this.expiryOf(key, expiryMs || DEFAULT_EXPIRY)
    if (ttlMs === Number.POSITIVE_INFINITY) return 0
    return Math.min(Math.floor(this.wallMs()) + ttlMs, EXPIRY_MS_MAX)
  }

  private byId(id: number): Keyspace | undefined {
    const keyspace = this.byNumber[keyspaceNumber(id)]
    return keyspace?.id === id ? keyspace : undefined
  }

  private ofUserKey(bytes: Uint8Array, from: number, to: number): Keyspace | undefined {
    const id = keyspaceIdOfKey(bytes, from, to)
    return id !== 0 && kindOfKey(bytes, from, to).quotas === 'limit' ? this.byId(id) : undefined
  }
}

function contentBytesOf(value: StoredValue): number {
  if (value.kind !== HEADER_KIND) return value.bytes.length
  return ((value as Partial<HeaderValue>).header?.fields ?? collectionSizeOf(value.bytes)).bytes
}
