import { CassioError } from '@cassiopeia/protocol'

/** The statement is planned again after this error, and then finds the table's new state. */
export function tableGoneError(): CassioError {
  const message = 'the table was truncated or dropped while the statement was waiting'
  return new CassioError('CASSIO_UNAVAILABLE', message, { advice: 'Try again.' })
}
