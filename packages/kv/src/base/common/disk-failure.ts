import { systemCode } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

const NOT_OURS =
  'Run the node as the user who owns that path, or make this user its owner with chown.'

/** Advice for errors that are not the disk's fault. */
const ADVICE: Readonly<Record<string, string>> = Object.freeze({
  EACCES: NOT_OURS,
  EPERM: NOT_OURS,
  EROFS: 'The file system is mounted read-only; use a path that can be written.',
  EMFILE: 'Raise how many files this process may open: ulimit -n, or LimitNOFILE under systemd.',
})

/**
 * Turns a system error into a CassioError for callers, and adds advice to a store's error that has
 * such a cause. Returns other errors as they are.
 */
export function asDiskFailure(error: unknown, what: string): unknown {
  const { code, message, cause } = error as NodeJS.ErrnoException
  const ofCause = code === 'CASSIO_STORAGE' ? ADVICE[String(systemCode(cause))] : undefined
  if (ofCause !== undefined) {
    return new CassioError('CASSIO_STORAGE', message, { advice: ofCause }, { cause })
  }
  const isSystemError = !(error instanceof CassioError) && /^E[A-Z0-9]+$/.test(String(code))
  if (!isSystemError) return error
  const advice = ADVICE[String(code)]
  const details = advice === undefined ? {} : { advice }
  return new CassioError('CASSIO_STORAGE', `${what}: ${message}`, details, { cause: error })
}
