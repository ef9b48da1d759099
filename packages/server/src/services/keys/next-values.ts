import {
  checkSizes,
  HEADER_KIND,
  ITEMS_TYPE_AT,
  invariant,
  type StoredValue,
  ValueKind,
} from '@cassiopeia/protocol'
import type { ElementSession } from '../../replication/headers/element-session'
import { HeaderValue, headerOf } from '../../replication/headers/header'
import type { CollectionForms } from './collection-form'
import type { FoundValue } from './key-operation'

export interface NextValuesParts {
  readonly valueBytesMax: number
  /** A collection that an operation leaves larger than this becomes a header with elements. */
  readonly smallCollectionBytesMax: number
  /** Whether the cluster has the feature level for that. */
  readonly mayEnlarge: () => boolean
  readonly forms: CollectionForms
}

/** Turns the value that an operation returns into the one that is stored. */
export class NextValues {
  constructor(private readonly parts: NextValuesParts) {}

  /** @throws CassioError CASSIO_VALUE_TOO_LARGE. */
  toStored(
    key: Buffer,
    next: StoredValue,
    found: FoundValue | undefined,
    elements: ElementSession,
  ): StoredValue {
    if (next.kind === HEADER_KIND) {
      const header = headerOf(next)
      const { generation } = header.fields
      const isOwn =
        found?.kind === HEADER_KIND && headerOf(found).fields.generation.id === generation.id
      invariant(isOwn || elements.hasCreated(generation), 'only `move` gives a header another key')
      return next instanceof HeaderValue ? next : new HeaderValue(header, next.expiryMs)
    }
    const large = this.isTooLarge(next, found) ? this.enlarged(key, next, elements) : undefined
    if (large === undefined) checkSizes(key, next.bytes, next.kind, this.parts.valueBytesMax)
    return large ?? next
  }

  /** A value that only gets another expiry, or moves to another key, keeps its form. */
  private isTooLarge(next: StoredValue, found: FoundValue | undefined): boolean {
    const { smallCollectionBytesMax, mayEnlarge } = this.parts
    if (next.kind !== ValueKind.dataType || next.bytes.length <= smallCollectionBytesMax)
      return false
    const isKept = 'stamp' in next || (found?.kind === next.kind && found.bytes === next.bytes)
    return !isKept && mayEnlarge()
  }

  /** @returns undefined if the value is damaged, or has more items than a header can list. */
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
