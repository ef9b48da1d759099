import { invalid } from '@cassiopeia/protocol'
import { keyBytes, type TransferRecord } from './lines'

/** Checks that each collection's pages come in order. Page 0 always starts a new sequence. Pure. */
export class PageSequence {
  private key: Buffer | undefined
  private next = 0

  /** @throws CassioError CASSIO_INVALID, which names the line. */
  check({ key, page, last, location }: TransferRecord): void {
    const bytes = keyBytes(key)
    const expected = this.key?.equals(bytes) === true ? this.next : 0
    if (page !== 0 && page !== expected) {
      throw invalid(
        `${location()}: page ${page} of a collection comes in place of page ${expected}`,
        'Copy the file again, or remove all lines of this key and use --unchecked.',
      )
    }
    this.key = last === true ? undefined : bytes
    this.next = page + 1
  }
}
