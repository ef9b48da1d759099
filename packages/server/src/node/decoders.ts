import { formOf } from '../protocols/redis/data-types/any-form/forms'
import { Header } from '../replication/headers/header'
import { decodeRecord as transactionRecord } from '../replication/transactions/transaction-record'
import { keysOf as leaseKeys, decodeRecord as leaseRecord } from '../services/leases/lease-record'

/** Pure decoders of stored values, by which backups read cells as a node does. Not for programs. */
export const DECODERS = Object.freeze({
  transactionRecord,
  leaseRecord,
  leaseKeys,
  header: Header.decode,
  formOf,
})
