import { readFile, stat } from 'node:fs/promises'
import { IS_WINDOWS } from '../platform'
import { pemText, readCertificateBlocks, readPrivateKey } from './pem'

/** The size limit of a PEM file: four times the size of the largest CA bundles. */
const FILE_BYTES_MAX = 1024 * 1024
const READABLE_BY_ALL = 0o004
const REASONS: Readonly<Record<string, string>> = {
  ENOENT: 'it does not exist',
  EACCES: 'the user of this process lacks the permission',
}

/**
 * Reads a file with certificates. It may have a BOM, CRLF or UTF-16.
 * @throws Error whose message names the file and what is wrong with it.
 */
export async function readPemFile(path: string): Promise<string> {
  const { bytes } = await readSmall(path)
  readCertificateBlocks(bytes, path)
  return pemText(bytes)
}

/**
 * Reads a file with a private key, like `readPemFile`.
 * @throws Error also if every user of the machine may read the file.
 */
export async function readKeyFile(path: string): Promise<string> {
  const { bytes, mode } = await readSmall(path)
  readPrivateKey(bytes, path)
  // Windows reports the same mode for all files.
  if (!IS_WINDOWS && (mode & READABLE_BY_ALL) !== 0) {
    throw new Error(`every user of this machine can read the key ${path}; type: chmod o-r ${path}`)
  }
  return pemText(bytes)
}

async function readSmall(path: string): Promise<{ bytes: Buffer; mode: number }> {
  // This error must not quote `path`, which may be the text of a private key.
  if (path.includes('-----BEGIN')) throw new Error('PEM was given instead of the path of a file')
  try {
    const stats = await stat(path)
    if (!stats.isFile()) throw new Error('it is not a file')
    if (stats.size > FILE_BYTES_MAX) throw new Error('it is too large for PEM')
    return { bytes: await readFile(path), mode: stats.mode }
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    throw new Error(`cannot read ${path}: ${REASONS[code ?? ''] ?? message}`, { cause })
  }
}
