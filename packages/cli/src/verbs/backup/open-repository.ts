import { resolve } from 'node:path'
import { InPlaceCheck, Repository } from '@cassiopeia/backup'
import { openBucket, parseBucketAddress } from '@cassiopeia/bucket'
import { nodePortsWithHttp, type Ports } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'
import { configError, readSecretFile } from '../../commands/secret'
import type { VerbCall } from '../verb'

/** The encryption key's minimum length. There is no key stretching to slow down guessing. */
const KEY_LENGTH_MIN = 32

export function backupPorts(): Ports {
  return nodePortsWithHttp()
}

/**
 * Opens the backup repository at the address in the first operand. Sends no request yet.
 * @throws CassioError for an invalid address or key file.
 */
export function openRepository(call: VerbCall, ports: Ports = backupPorts()): Repository {
  const given = String(call.input.operands[0])
  // The cluster identifies a repository by its address, so a path must be absolute.
  const address = parseBucketAddress(given).kind === 'directory' ? resolve(given) : given
  const bucket = openBucket(address, ports, { variables: call.environment })
  return new Repository(bucket, ports.random, { key: readKey(call), signal: call.request.signal })
}

/** Returns a checker for files that backups do not copy, but leave in the nodes' S3 bucket. */
export function inPlaceCheckOf(call: VerbCall, ports: Ports): InPlaceCheck | undefined {
  if (call.input.flag('skip-in-place')) return undefined
  const open = (address: string) => openBucket(address, ports, { variables: call.environment })
  return new InPlaceCheck(open, call.request.signal)
}

/** The path of the key file; undefined if there is none. */
export function keyFileOf({ input, environment }: VerbCall): string | undefined {
  const path = input.text('key-file')
  if (!input.flag('unencrypted')) return path ?? (environment.CASSIO_BACKUP_KEY_FILE || undefined)
  if (path !== undefined) throw invalid('--key-file and --unencrypted exclude each other')
  return undefined
}

/** Reads the encryption key, and trims whitespace that pasting may have added. */
export function readKey(call: VerbCall): Buffer | undefined {
  const path = keyFileOf(call)
  if (path === undefined) return undefined
  const key = readSecretFile(path, 'the key file').trim()
  const advice = 'The file must have just the key. Make a new one with: cassio secret > backup.key'
  if (/[\r\n]/.test(key)) throw configError(`the key file ${path} has several lines`, advice)
  if (key.length >= KEY_LENGTH_MIN) return Buffer.from(key)
  const message = `the key in ${path} has ${key.length} characters, and needs ${KEY_LENGTH_MIN}`
  throw configError(message, advice)
}
