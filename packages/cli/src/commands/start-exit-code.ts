import { CassioError, type ErrorCode } from '@cassiopeia/protocol'
import { ExitCode } from '../process/exit-codes'

/**
 * Errors after which another start would fail in the same way, until a user changes a setting or
 * the data. A doubtful error is not listed, so that a supervisor starts the node again: a useless
 * start costs little, but a node that stays down costs a replica.
 */
const PERMANENT: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  // A wrong option, or settings that contradict each other.
  'CASSIO_CONFIG',
  // The data was written with a different member list, address or replication factor.
  'CASSIO_FOUNDING_MISMATCH',
  // The data does not belong to a member of this cluster.
  'CASSIO_IDENTITY',
  // The node was removed, or has no data although the cluster expects some. The error's message
  // says which command to run.
  'CASSIO_REFUSED',
  // No crash explains this damage, so the data must be checked or replaced.
  'CASSIO_CORRUPT',
])

/**
 * Like `PERMANENT`, for errors of the operating system. If an error has both kinds of code, the
 * operating system's code decides, as it is more specific.
 */
const PERMANENT_SYSTEM_CODES: ReadonlySet<string> = new Set([
  // The user lacks permission to read the data, or to listen on a port below 1024.
  'EACCES',
  'EPERM',
  // A path is probably mistyped: it has a file in place of a directory or the reverse, or does not
  // exist.
  'ENOTDIR',
  'EISDIR',
  'EEXIST',
  'ENOENT',
  'ENAMETOOLONG',
  'ELOOP',
  'EINVAL',
  // There is no writable file system, as in a container without a volume.
  'EROFS',
  // The node was given an IPv6 address, but IPv6 is disabled.
  'EAFNOSUPPORT',
])
// All other errors may be transient. EADDRINUSE and ELOCKED: an earlier node is still ending.
// EADDRNOTAVAIL, ENOTFOUND and EAI_AGAIN: the network or the name service starts later than the
// node. ENOSPC, EDQUOT, EMFILE, ENFILE and ENOMEM: another process may free the resource. EIO and
// ESTALE: a disk or a network file system may come back.

/**
 * Returns the exit code for a failed start: `ExitCode.error` if a user must act before the next
 * start, or `ExitCode.fatal` if a supervisor should start the node again.
 */
export function startExitCode(error: unknown): number {
  const system = systemCodeIn(error)
  const isPermanent =
    system === undefined
      ? error instanceof CassioError && PERMANENT.has(error.code)
      : PERMANENT_SYSTEM_CODES.has(system)
  return isPermanent ? ExitCode.error : ExitCode.fatal
}

/** Returns the operating system's error code, if the error or one of its causes has such a code. */
function systemCodeIn(error: unknown): string | undefined {
  for (let each = error; each instanceof Error; each = each.cause) {
    const { code } = each as NodeJS.ErrnoException
    if (/^E(?!RR_)[A-Z0-9_]+$/.test(code ?? '')) return code
  }
  return undefined
}
