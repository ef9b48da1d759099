import { CassioError } from '@cassiopeia/protocol'

const DAMAGE_ADVICE =
  'cassio backups ADDRESS --verify shows which points are intact. ' +
  'cassio backup ADDRESS --full saves everything anew.'

/** @param fault Completes a sentence about the object, such as 'is missing'. */
export function damaged(name: string, fault: string): CassioError {
  const message = `the backup is damaged: ${name} ${fault}`
  return new CassioError('CASSIO_CORRUPT', message, { advice: DAMAGE_ADVICE })
}

export function isDamage(error: unknown): error is CassioError {
  return error instanceof CassioError && error.code === 'CASSIO_CORRUPT'
}

/** An object is intact, but was written with another key than the given one, or without any. */
export class WrongKey extends CassioError {
  constructor(message: string, advice: string) {
    super('CASSIO_CONFIG', message, { advice })
  }
}

/** Whether the error is about one point, so that others may still be read. */
export function isUnreadable(error: unknown): error is CassioError {
  return isDamage(error) || error instanceof WrongKey
}
