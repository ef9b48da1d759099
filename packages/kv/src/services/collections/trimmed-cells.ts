import { Header } from '@cassiopeia/collections'
import { ConsistencyLevel, HEADER_KIND, HeaderField } from '@cassiopeia/protocol'
import type { Headers } from '../../replication/large-collections/headers'
import type { KeyOperation } from '../keys/key-operation'
import type { KeyService } from '../keys/key-service'

/** One atomic operation deletes this many batches of trimmed cells, to save Paxos rounds. */
const TIDIES_MAX = 4

export interface TrimmedCellsParts {
  readonly keyService: Pick<KeyService, 'update' | 'forms'>
  readonly headers: Pick<Headers, 'begin'>
}

/**
 * Deletes the cells that a trim has left outside a large collection's bounds. Later commands would
 * delete them too, but may never come. Each `remove` changes the header, to get new delete stamps.
 */
export class TrimmedCells {
  constructor(private readonly parts: TrimmedCellsParts) {}

  /** Whether the collection with this header may have trimmed cells. Sends no request. */
  areLeft(key: Buffer, header: Buffer): boolean {
    const { keyService, headers } = this.parts
    const form = keyService.forms(header[HeaderField.type]!)
    if (form?.tidy === undefined) return false
    try {
      // This is a dry run that is never committed, so wrong guesses about unread elements do no
      // harm.
      const collection = headers.begin(ConsistencyLevel.ONE).open(key, Header.decode(header, key))
      return form.tidy(collection) || collection.isChanged
    } catch {
      // This node may lack the cells that `tidy` asks for, or the collection is damaged. Neither
      // error may stop the caller's search through the other collections.
      return true
    }
  }

  /** Deletes some trimmed cells. @returns whether more are left. @throws CassioError. */
  remove(key: Buffer): Promise<boolean> {
    const { keyService } = this.parts
    const operation: KeyOperation<boolean> = (found) => {
      if (found?.kind !== HEADER_KIND) return { reply: false }
      const collection = found.open!()
      const form = keyService.forms(collection.type)
      let reply = true
      for (let i = 0; i < TIDIES_MAX && reply; i += 1) reply = form?.tidy?.(collection) === true
      if (!collection.isChanged) return { reply: false }
      return { next: collection.toValue(found.expiryMs), reply }
    }
    return keyService.update(key, operation)
  }
}
