import { CassioError } from '@cassiopeia/protocol'

/** Wraps a file system error in a CassioError with advice. Other errors pass unchanged. */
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
