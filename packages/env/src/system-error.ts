const descriptions: Readonly<Record<string, string>> = {
  EADDRINUSE: 'address already in use',
  EBADF: 'bad file descriptor',
  ECONNREFUSED: 'connection refused',
  ECONNRESET: 'connection reset by peer',
  EEXIST: 'file already exists',
  EIO: 'i/o error',
  EISDIR: 'illegal operation on a directory',
  ELOCKED: 'locked by another process',
  ENOENT: 'no such file or directory',
  ENOSPC: 'no space left on device',
  ENOTDIR: 'not a directory',
  EPERM: 'operation not permitted',
  ETIMEDOUT: 'operation timed out',
}

/**
 * Builds an error like the system errors of Node.js, for a failure that our own code detects rather
 * than the operating system.
 */
export function systemError(code: string, syscall: string, subject: string): Error {
  const description = descriptions[code] ?? 'system error'
  return Object.assign(new Error(`${code}: ${description}, ${syscall} '${subject}'`), {
    code,
    syscall,
  })
}

/** The `code` of a system error, such as 'ENOENT'; undefined for anything else. */
export function systemCode(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code
  return typeof code === 'string' ? code : undefined
}

/** Whether an operation failed only because the disk is full. */
export function isDiskFull(error: unknown): boolean {
  const code = systemCode(error)
  return code === 'ENOSPC' || code === 'EDQUOT'
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

/** Returns the result of an operation on a file; undefined if the file does not exist. */
export async function unlessMissing<Result>(work: Promise<Result>): Promise<Result | undefined> {
  try {
    return await work
  } catch (error) {
    if (systemCode(error) === 'ENOENT') return undefined
    throw error
  }
}
