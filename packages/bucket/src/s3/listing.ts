import type { ListedObject } from '../bucket'
import { elementsOf, textOf } from './xml'

/** One answer to ListObjectsV2. Names are whole keys. */
export interface ListingPage {
  readonly objects: readonly ListedObject[]
  readonly folders: readonly string[]
  /** The token for the next page. A page may be empty although there is one. */
  readonly next: string | undefined
}

/**
 * A listing that seems complete and is not would let retention delete what a chain needs. So a
 * page counts only if it is whole and says whether it is the last.
 * @returns undefined for anything else.
 */
export function parseListing(xml: string): ListingPage | undefined {
  if (!xml.trimEnd().endsWith('</ListBucketResult>')) return undefined
  const truncated = textOf(xml, 'IsTruncated')
  const next = truncated === 'true' ? textOf(xml, 'NextContinuationToken') : undefined
  if (truncated !== 'false' && !next) return undefined
  const objects: ListedObject[] = []
  for (const entry of elementsOf(xml, 'Contents')) {
    const [name, size] = [textOf(entry, 'Key'), textOf(entry, 'Size')]
    if (name === undefined || !/^\d{1,15}$/.test(size ?? '')) return undefined
    objects.push({ name, bytes: Number(size) })
  }
  const folders = elementsOf(xml, 'CommonPrefixes').map((entry) => textOf(entry, 'Prefix'))
  if (!folders.every((folder) => folder !== undefined)) return undefined
  return { objects, folders, next }
}
