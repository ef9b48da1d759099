import { ArchivedObject } from '@cassiopeia/bucket'
import { CassioError } from '@cassiopeia/protocol'

const DAMAGE_ADVICE =
  'cassio backups ADDRESS --verify shows which restore points are intact. Restore one of those with --at.'

/** An object of a repository is missing, changed or swapped. */
export class DamagedObject extends CassioError {
  constructor(
    readonly object: string,
    readonly fault: string,
  ) {
    super('CASSIO_CORRUPT', `the backup is damaged: ${object} ${fault}`, { advice: DAMAGE_ADVICE })
  }
}

/** @param fault Completes a sentence about the object, such as 'is missing'. */
export function damaged(name: string, fault: string): CassioError {
  return new DamagedObject(name, fault)
}

export function isDamage(error: unknown): error is CassioError {
  return error instanceof CassioError && error.code === 'CASSIO_CORRUPT'
}

/** Whether the bucket has denied a request. The denial may concern one object, or all. */
export function isRefusal(error: unknown): error is CassioError {
  return error instanceof CassioError && error.code === 'CASSIO_BUCKET_REFUSED'
}

/** Whether a disk has opened a file, but cannot read it. A lost volume fails to open it too. */
export function isBadSector(error: unknown): boolean {
  const cause = (error as Error).cause as NodeJS.ErrnoException | undefined
  return cause?.code === 'EIO' && cause.syscall === 'read'
}

/** An object is intact, but was encrypted with a different key, or not encrypted at all. */
export class WrongKey extends CassioError {
  constructor(message: string, advice: string) {
    super('CASSIO_CONFIG', message, { advice })
  }
}

/** Whether an object is damaged or archived, so no encryption key would make it readable. */
export function isOutOfReach(error: unknown): error is CassioError {
  return isDamage(error) || error instanceof ArchivedObject
}

/** Whether the error concerns only one backup, so that others may still be readable. */
export function isUnreadable(error: unknown): error is CassioError {
  return isOutOfReach(error) || error instanceof WrongKey
}

/** A `catch` handler that turns the errors of `isUnreadable` into undefined. Rethrows others. */
export function undefinedIfUnreadable(error: unknown): undefined {
  if (isUnreadable(error)) return undefined
  throw error
}
