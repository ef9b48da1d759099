import { isDiskFull, messageOf, systemCode } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

export function closed(): CassioError {
  return new CassioError('CASSIO_CLOSED', 'the store is closed')
}

export function notWritable(featureLevel: number): CassioError {
  const message = `the store has feature level ${featureLevel}, and writes no tables until it is raised`
  return new CassioError('CASSIO_STORAGE', message)
}

export function diskFull(): CassioError {
  return new CassioError('CASSIO_DISK_FULL', 'write refused: the disk is full')
}

export function overloaded(pendingBytesMax: number): CassioError {
  const why = `${pendingBytesMax} bytes of writes (pendingBytesMax) are pending`
  return new CassioError('CASSIO_OVERLOADED', `write refused: ${why}; wait for some of them`)
}

export function batchTooLarge(bytes: number, bytesMax: number): CassioError {
  const message = `the batch has ${bytes} bytes; batches have at most ${bytesMax}`
  return new CassioError('CASSIO_VALUE_TOO_LARGE', message)
}

/** Converts an internal error to the one that callers see. */
export function asStorageError(what: string, error: unknown): CassioError {
  if (error instanceof CassioError) return error
  const isCorrupt = systemCode(error) === 'CASSIO_CORRUPT'
  const isFull = isDiskFull(error)
  const code = isCorrupt ? 'CASSIO_CORRUPT' : isFull ? 'CASSIO_DISK_FULL' : 'CASSIO_STORAGE'
  return new CassioError(code, `${what}: ${messageOf(error)}`, {}, { cause: error })
}

export function distrusted(): CassioError {
  return new CassioError('CASSIO_CORRUPT', 'this replica may have lost data, and is being rebuilt')
}
