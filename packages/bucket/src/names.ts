import { CassioError } from '@cassiopeia/protocol'
import { OBJECT_BYTES_MAX } from './bucket'

/**
 * Rejects an object name that could escape the bucket, since names may come from stored data.
 * @throws CassioError CASSIO_INVALID
 */
export function checkName(name: string): void {
  if (name.split('/').every((part) => /^[^.\\\0][^\\\0]*$/.test(part))) return
  throw new CassioError('CASSIO_INVALID', `${JSON.stringify(name)} is not the name of an object`)
}

export function checkFolder(folder: string): void {
  if (folder !== '') checkName(folder.endsWith('/') ? folder.slice(0, -1) : '')
}

export function checkObject(name: string, bytes: Buffer): void {
  checkName(name)
  if (bytes.length <= OBJECT_BYTES_MAX) return
  const message = `${name} has ${bytes.length} bytes; an object may have ${OBJECT_BYTES_MAX}`
  throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
}

/** Whether a listed name can be one of our objects, and not a stray file such as `.DS_Store`. */
export function isOwnName(name: string): boolean {
  return name !== '' && !/(^|\/)[./]|[\\\0]/.test(name)
}
