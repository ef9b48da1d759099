import { formOf, Header } from '@cassiopeia/collections'
import { decodeLeaseRecord, decodeTransactionRecord, keysOfSession } from '@cassiopeia/protocol'

/** @deprecated Backups of 0.4.0 read cells with these decoders. Nothing else uses them. */
export const DECODERS = Object.freeze({
  transactionRecord: decodeTransactionRecord,
  leaseRecord: decodeLeaseRecord,
  leaseKeys: keysOfSession,
  header: Header.decode,
  formOf,
})
