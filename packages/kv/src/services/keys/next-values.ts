import type { CollectionForms } from '@cassiopeia/collections'
import { HeaderValue, headerOf } from '@cassiopeia/collections'
import {
  checkSizes,
  DEFAULT_EXPIRY,
  HEADER_KIND,
  ITEMS_TYPE_AT,
  invariant,
  kindOfKey,
  type StoredValue,
  ValueKind,
} from '@cassiopeia/protocol'
import type { KeyspaceRules } from '../../replication/coordinator/keyspace-rules'
import type { ElementSession } from '../../replication/large-collections/element-session'
import { JOURNAL_CELL_BYTES_MAX } from '../../replication/watch/change-journal'
import type { FoundValue } from './key-operation'

/**
 * A collection above `smallCollectionBytesMax` is normally split into a cell per element. While its
 * key is watched, that limit is multiplied by this factor, as long as the value still fits into the
 * journal of changes. Each event of the watch then has the whole value, however soon the next
 * change comes.
 */
const FOLLOWED_FACTOR = 8

export interface NextValuesParts {
  readonly valueBytesMax: number
  /** A collection that grows beyond this is split into a header and a cell per element. */
  readonly smallCollectionBytesMax: number
  /** Whether this node's journal records the key's changes. */
  readonly isFollowed: (key: Buffer) => boolean
  readonly forms: CollectionForms
  readonly keyspaces: KeyspaceRules
}

/** Turns the value that an operation returns into the one that is stored. */
export class NextValues {
  constructor(private readonly parts: NextValuesParts) {}

  /** Replaces `DEFAULT_EXPIRY` by the expiry of the key's keyspace. */
  withExpiry(key: Buffer, value: StoredValue): StoredValue {
    if (value.expiryMs !== DEFAULT_EXPIRY) return value
    const expiryMs = this.parts.keyspaces.expiryOf(key, DEFAULT_EXPIRY)
    if (value.kind === HEADER_KIND) return new HeaderValue(headerOf(value, key), expiryMs)
    return { kind: value.kind, bytes: value.bytes, expiryMs }
  }

  /**
   * Returns the value that a key gets when a large collection is moved there.
   * @param replaced The value that `to` has.
   * @throws CassioError CASSIO_QUOTA.
   */
  toMoved(
    from: Buffer,
    to: Buffer,
    value: StoredValue,
    replaced: StoredValue | undefined,
  ): StoredValue {
    // A collection that was built under a hidden key (`Staging`) has not counted for the quota.
    if (kindOfKey(from).quotas !== 'limit') this.parts.keyspaces.checkGrowth(to, value, replaced)
    return new HeaderValue(headerOf(value, from), this.parts.keyspaces.expiryOf(to, value.expiryMs))
  }

  /** @throws CassioError CASSIO_VALUE_TOO_LARGE, CASSIO_QUOTA, CASSIO_NO_KEYSPACE. */
  toStored(
    key: Buffer,
    given: StoredValue,
    found: FoundValue | undefined,
    elements: ElementSession,
    ignoresQuota = false,
  ): StoredValue {
    this.parts.keyspaces.check(key)
    const next = this.withExpiry(key, given)
    if (!ignoresQuota) this.parts.keyspaces.checkGrowth(key, next, found)
    if (next.kind === HEADER_KIND) {
      const header = headerOf(next, key)
      const { generation } = header.fields
      const isOwn =
        found?.kind === HEADER_KIND && headerOf(found).fields.generation.id === generation.id
      invariant(isOwn || elements.hasCreated(generation), 'only `move` gives a header another key')
      return next instanceof HeaderValue ? next : new HeaderValue(header, next.expiryMs)
    }
    const large = this.isTooLarge(key, next, found) ? this.enlarged(key, next, elements) : undefined
    // A value that is kept may be larger than the limit, which may have been lowered since.
    if (large === undefined && next.bytes !== found?.bytes) {
      checkSizes(key, next.bytes, next.kind, this.parts.valueBytesMax)
    }
    return large ?? next
  }

  /** Whether to convert to a large collection. False for a mere change of expiry or name. */
  private isTooLarge(key: Buffer, next: StoredValue, found: FoundValue | undefined): boolean {
    const { smallCollectionBytesMax, isFollowed } = this.parts
    if (next.kind !== ValueKind.dataType || next.bytes.length <= smallCollectionBytesMax)
      return false
    const isKept = 'stamp' in next || (found?.kind === next.kind && found.bytes === next.bytes)
    if (isKept) return false
    const followedBytesMax = Math.min(
      FOLLOWED_FACTOR * smallCollectionBytesMax,
      JOURNAL_CELL_BYTES_MAX,
    )
    return next.bytes.length > followedBytesMax || !isFollowed(key)
  }

  /** Converts to a large collection. Undefined for a damaged value or too large a header. */
  private enlarged(key: Buffer, small: StoredValue, elements: ElementSession) {
    const type = small.bytes[ITEMS_TYPE_AT]!
    const form = this.parts.forms(type)
    if (form === undefined) return undefined
    const collection = elements.create(key, type)
    try {
      form.append(collection, small.bytes)
      return collection.toValue(small.expiryMs)
    } catch (error) {
      const isTooLarge = (error as { code?: string }).code === 'CASSIO_VALUE_TOO_LARGE'
      if (isTooLarge || error instanceof RangeError) return undefined
      throw error
    }
  }
}
