import { readFileSync } from 'node:fs'
import { CassioError, decodeText } from '@cassiopeia/protocol'
import { splitList } from './node-flags'

/**
 * The shared secret: from the file if one is named, else from CASSIO_SECRET. There is no flag for
 * the secret itself, as every user of the machine can read the arguments of a process.
 *
 * @throws CassioError CASSIO_CONFIG
 */
export function readSecret(
  secretFile: string | undefined,
  environment: Readonly<Record<string, string | undefined>>,
): string | undefined {
  if (secretFile !== undefined) return readSecretFile(secretFile)
  const secret = environment.CASSIO_SECRET
  // Node.js replaces bytes that are not UTF-8 with U+FFFD, so different secrets could become equal.
  if (secret?.includes('\ufffd')) throw configError('CASSIO_SECRET is not valid UTF-8')
  return secret === '' ? undefined : secret
}

/**
 * Reads a node's secret, and the further secrets that it accepts (`secretsAlso`).
 * @throws CassioError CASSIO_CONFIG
 */
export function readNodeSecrets(
  { secretFile, secretFileAlso = '' }: SecretFlags,
  environment: Readonly<Record<string, string | undefined>>,
): NodeSecrets {
  const secret = readSecret(secretFile, environment)
  const secretsAlso = splitList(secretFileAlso).map((path) => readSecretFile(path))
  if (secretsAlso.length === 0) return secret === undefined ? {} : { secret }
  if (secret !== undefined) return { secret, secretsAlso }
  throw configError('--secret-file-also needs the secret itself: --secret-file or CASSIO_SECRET')
}

export interface NodeSecrets {
  readonly secret?: string
  readonly secretsAlso?: string[]
}

export interface SecretFlags {
  readonly secretFile?: string | undefined
  /** Paths, separated by commas. */
  readonly secretFileAlso?: string | undefined
}

const NO_ACCESS_ADVICE = 'Use sudo, or join the group that may read the file.'

/**
 * Reads a file that contains one line.
 * @param what How messages name the file.
 *
 * @throws CassioError CASSIO_CONFIG
 */
export function readSecretFile(path: string, what = 'the secret file'): string {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    const message = `${what} cannot be read: ${(error as Error).message}`
    const isPrivate = (error as NodeJS.ErrnoException).code === 'EACCES'
    throw new CassioError('CASSIO_CONFIG', message, isPrivate ? { advice: NO_ACCESS_ADVICE } : {}, {
      cause: error,
    })
  }
  return secretOf(bytes, `${what} ${path}`)
}

/**
 * Decodes a file that contains a secret, a password or a token.
 * @throws CassioError CASSIO_CONFIG, or as `decodeText`.
 */
export function secretOf(bytes: Buffer, what: string): string {
  // Editors add a line end, which is not part of the secret.
  const secret = decodeText(bytes, { what }).replace(/\r?\n$/, '')
  if (secret === '') throw configError(`${what} is empty`)
  return secret
}

/** @param advice What to do, unless the message already says that. */
export function configError(message: string, advice?: string): CassioError {
  return new CassioError('CASSIO_CONFIG', message, advice === undefined ? {} : { advice })
}
