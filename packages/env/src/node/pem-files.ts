import { readFile, stat } from 'node:fs/promises'
import { pemText, readCertificates, readPrivateKey } from './pem'

/** The largest bundles of CAs have a quarter of this size. */
const FILE_BYTES_MAX = 1024 * 1024
const READABLE_BY_ALL = 0o004

/**
 * Reads a file with certificates. It may have a BOM, CRLF or UTF-16.
 * @throws Error whose message names the file and what is wrong with it.
 */
export async function readPemFile(path: string): Promise<string> {
  const { text } = await readSmall(path)
  readCertificates(text, path)
  return text
}

/**
 * Reads a file with a private key, like `readPemFile`.
 * @throws Error also if every user of the machine may read the file.
 */
export async function readKeyFile(path: string): Promise<string> {
  const { text, mode } = await readSmall(path)
  readPrivateKey(text, path)
  // Windows reports the same mode for all files.
  if (process.platform !== 'win32' && (mode & READABLE_BY_ALL) !== 0) {
    throw new Error(`every user of this machine can read the key ${path}; type: chmod o-r ${path}`)
  }
  return text
}

async function readSmall(path: string): Promise<{ text: string; mode: number }> {
  try {
    const stats = await stat(path)
    if (!stats.isFile()) throw new Error('it is not a file')
    if (stats.size > FILE_BYTES_MAX) throw new Error('it is too large for PEM')
    return { text: pemText(await readFile(path)), mode: stats.mode }
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    const reason = code === 'ENOENT' ? 'it does not exist' : message
    throw new Error(`cannot read ${path}: ${reason}`, { cause })
  }
}
