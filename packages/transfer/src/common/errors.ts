import { CassioError } from '@cassiopeia/protocol'

/** Adds advice to an error of the system about a file. */
export function fileError(path: string, error: unknown, advice: string): unknown {
  const { code, message } = error as NodeJS.ErrnoException
  if (code === undefined || error instanceof CassioError) return error
  const isFull = code === 'ENOSPC' || code === 'EDQUOT'
  const text = isFull ? `the disk is full; cannot write ${path}` : `${path}: ${message}`
  return new CassioError(
    isFull ? 'CASSIO_DISK_FULL' : 'CASSIO_STORAGE',
    text,
    { advice },
    { cause: error },
  )
}
