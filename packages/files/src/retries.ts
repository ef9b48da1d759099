import { RetryPolicy } from '@cassiopeia/env'
import { CassioError, errorOfRepeat, isOfKind, isTransient } from '@cassiopeia/protocol'
import type { FileStore } from './file-store'

/** How long to retry: long enough for a node to restart. */
const RETRYING_MS_MAX = 30_000
/** Bounds the attempts even if the wall clock jumps back. */
const ATTEMPTS_MAX = 32

/** Whether a write has failed because too few replicas have free disk space. */
export function areReplicasFull(error: unknown): error is CassioError {
  if (!(error instanceof CassioError)) return false
  const { code, causes, received = 0, required = 0 } = error
  const full = causes.filter((cause) => cause.code === 'CASSIO_DISK_FULL').length
  return code === 'CASSIO_DISK_FULL' || (full > 0 && received + causes.length - full < required)
}

/** Replaces the replicas' separate errors by one that tells the caller the disks are full. */
function diskFull({ causes, applied }: CassioError): CassioError {
  const message = 'the disks of the replicas are full'
  return new CassioError('CASSIO_DISK_FULL', message, { causes, applied })
}

/**
 * Repeats an idempotent call while it fails with transient errors.
 * @throws the last failure. Its outcome is unknown if an earlier attempt may have taken effect.
 * @param isWanted Returns false once a retry would be useless.
 */
export function withRetries<Result>(
  store: Pick<FileStore, 'pause' | 'wallMs'>,
  call: () => Promise<Result>,
  isWanted: () => boolean = () => true,
): Promise<Result> {
  let mayBeDone = false
  const explain = (error: unknown): unknown => {
    const failure = areReplicasFull(error) ? diskFull(error) : error
    mayBeDone ||= failure instanceof CassioError && failure.applied === 'unknown'
    return failure
  }
  const mayRepeat = (error: unknown, attempt: number): boolean => {
    // A write whose timestamp was refused is retried, because each attempt gets a new one. A full
    // disk is not retried, because it would not clear in time.
    const code = error instanceof CassioError ? error.code : undefined
    const mayPass = (isTransient(error) && !isOfKind(code, 'space')) || isOfKind(code, 'stamp')
    return mayPass && attempt < ATTEMPTS_MAX && isWanted()
  }
  const clock = { nowMs: () => store.wallMs(), pause: (ms: number) => store.pause(ms) }
  // Mark the outcome as unknown only after the last attempt. If marked earlier, the error of a
  // closed client would look like the error of a stopping node, and would be retried.
  return new RetryPolicy(clock, mayRepeat, RETRYING_MS_MAX).run(call, explain).catch((error) => {
    throw mayBeDone ? errorOfRepeat(error) : error
  })
}
