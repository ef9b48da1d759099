import { CassioError, formatBytes } from '@cassiopeia/protocol'

/** The error for exceeding a size limit. */
export function refused(message: string, advice: string): CassioError {
  return new CassioError('CASSIO_REFUSED', message, { advice })
}

export function asCassioError(error: unknown): CassioError {
  if (error instanceof CassioError) return error
  return new CassioError('CASSIO_INTERNAL', String(error), {}, { cause: error })
}

/** Formats a size for error messages: whole KiB, rounded up, or MiB, but no larger unit. */
export function formatKibOrMib(bytes: number): string {
  return formatBytes(bytes, ['KiB', 'MiB'], (count, unit) =>
    unit === 'KiB' ? Math.ceil(count) : Math.round(count * 10) / 10,
  )
}
