import { type CollectionPart, type ContentPart, DamagedCollection } from '@cassiopeia/backup'
import type { StoredValue } from '@cassiopeia/client'
import type { StoredEntry } from '../formats/lines'
import type { ExportBatch } from './export-source'

/**
 * Turns the contents of a snapshot or a backup into export batches. Stored files are left out.
 * @param positionOf Returns the position from which to resume after a part.
 * @param onDamaged If given, it is called for a damaged collection, which is then left out. None of
 * that collection's pages is marked `last`, so readers ignore them.
 */
export async function* savedBatches<Part extends ContentPart>(
  parts: AsyncIterable<Part>,
  positionOf: (part: Part) => string,
  onDamaged?: (key: Buffer) => void,
): AsyncGenerator<ExportBatch, void> {
  for await (const part of parts) {
    const after = () => positionOf(part)
    const share = () => part.share
    if (part.type === 'keys') yield { entries: part.keys, after, share }
    if (part.type !== 'collection') continue
    try {
      for await (const entry of entriesOf(part)) {
        yield { entries: [entry], after: entry.stamp === undefined ? undefined : after, share }
      }
    } catch (error) {
      if (onDamaged === undefined || !(error instanceof DamagedCollection)) throw error
      onDamaged(part.key)
    }
  }
}

async function* entriesOf(part: CollectionPart): AsyncGenerator<StoredEntry, void> {
  const { key, expiresAtMs, stamp, fence } = part
  const whole = await part.whole()
  if (whole !== undefined) {
    yield { key, value: whole, expiresAtMs, stamp, fence }
    return
  }
  let held: StoredValue | undefined
  let page = 0
  for await (const value of part.pages()) {
    if (held !== undefined) yield { key, value: held, page: page++ }
    held = value
  }
  yield { key, value: held!, expiresAtMs, stamp, fence, page, last: true }
}
