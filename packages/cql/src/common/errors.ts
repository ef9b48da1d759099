import { CassioError } from '@cassiopeia/protocol'

/** The error codes of Cassandra's native protocol. */
export const CqlErrorCode = Object.freeze({
  server: 0x0000,
  protocol: 0x000a,
  badCredentials: 0x0100,
  unavailable: 0x1000,
  overloaded: 0x1001,
  bootstrapping: 0x1002,
  truncate: 0x1003,
  writeTimeout: 0x1100,
  readTimeout: 0x1200,
  readFailure: 0x1300,
  functionFailure: 0x1400,
  writeFailure: 0x1500,
  casWriteUnknown: 0x1700,
  syntax: 0x2000,
  unauthorized: 0x2100,
  invalid: 0x2200,
  config: 0x2300,
  alreadyExists: 0x2400,
  unprepared: 0x2500,
})
export type CqlErrorCode = (typeof CqlErrorCode)[keyof typeof CqlErrorCode]

/** The kind of write that has failed. Drivers decide by it whether they may repeat the write. */
export type WriteType = 'SIMPLE' | 'BATCH' | 'UNLOGGED_BATCH' | 'COUNTER' | 'BATCH_LOG' | 'CAS'

/** The fields that follow the message in an ERROR frame. The code decides which ones it has. */
export interface CqlErrorDetails {
  /** The consistency level, as its number in the native protocol. */
  readonly consistency?: number
  readonly required?: number
  /** How many replicas have answered; for `unavailable`, how many are alive. */
  readonly received?: number
  readonly failures?: number
  /** Version 5 has the failed replicas with Cassandra's codes of reasons, in place of their count. */
  readonly reasons?: readonly { readonly ip: Buffer; readonly code: number }[]
  readonly writeType?: WriteType
  readonly isDataPresent?: boolean
  readonly keyspace?: string
  readonly table?: string
  readonly functionName?: string
  readonly argumentTypes?: readonly string[]
  readonly preparedId?: Buffer
}

/** An error as a client of Cassandra receives it. */
export class CqlError extends Error {
  override readonly name = 'CqlError'

  constructor(
    readonly code: CqlErrorCode,
    message: string,
    readonly details: CqlErrorDetails = {},
  ) {
    super(message)
  }
}

/** The statement is well-formed, but does not fit the schema or its values. */
export function invalid(message: string): CqlError {
  return new CqlError(CqlErrorCode.invalid, message)
}

/**
 * Refuses a feature that Cassandra has and Cassiopeia lacks.
 * @param feature Completes the sentence "Cassiopeia does not support …".
 * @param advice A sentence that says what to use instead.
 */
export function unsupported(feature: string, advice?: string): CqlError {
  return invalid(`Cassiopeia does not support ${feature}.${advice ? ` ${advice}` : ''}`)
}

/**
 * The error for a value of a column or field that this node does not know yet. Ignoring the value
 * would hide a row that has no other, so that `IF NOT EXISTS` would apply.
 */
export function laterSchemaError(): CassioError {
  return new CassioError('CASSIO_STALE_MAP', 'the value was written under a later schema')
}
