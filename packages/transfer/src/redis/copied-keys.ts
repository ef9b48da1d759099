import { createHash } from 'node:crypto'
import { appendFileSync, closeSync, ftruncateSync, openSync, readSync, truncateSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { makePrivateDirectory, PRIVATE_FILE } from '@cassiopeia/env'
import { KeySet } from '../common/key-set'
import type { SourceAddress } from './source-url'

const FINGERPRINT_BYTES = 8
const READ_BYTES = 1024 * 1024

/**
 * Records which keys an import has written, in a file with 8 bytes per key. A later run, perhaps
 * days later, can then tell keys that were deleted in Redis from keys that only ever existed in the
 * cluster.
 *
 * A key is recorded before it is written to the cluster. The file is not synced, so a power failure
 * of this machine can lose records.
 */
export class CopiedKeys {
  private keys = new KeySet()
  private unsaved: number[] = []
  private saving: Promise<void> | undefined
  /** Why the file cannot be used. The import continues without it. */
  failure: Error | undefined

  private constructor(readonly path: string) {}

  static open(path: string): CopiedKeys {
    const copied = new CopiedKeys(path)
    try {
      makePrivateDirectory(dirname(path))
      appendFileSync(path, '', { mode: PRIVATE_FILE })
      copied.load()
    } catch (error) {
      copied.failure = error as Error
    }
    return copied
  }

  get size(): number {
    return this.keys.size
  }

  has(key: Buffer): boolean {
    return this.keys.has(key)
  }

  /** Resolves when the key is in the file. Keys added in one event loop turn share a write. */
  add(key: Buffer): Promise<void> | undefined {
    const fingerprint = this.keys.add(key)
    if (fingerprint === undefined) return this.saving
    this.unsaved.push(fingerprint)
    this.saving ??= new Promise((resolve) => {
      setImmediate(() => {
        this.saving = undefined
        this.save()
        resolve()
      })
    })
    return this.saving
  }

  /** Removes all keys. */
  forget(): void {
    this.keys = new KeySet()
    this.unsaved = []
    if (this.failure === undefined) truncateSync(this.path)
  }

  private save(): void {
    const fingerprints = this.unsaved
    this.unsaved = []
    if (this.failure !== undefined) return
    const bytes = Buffer.allocUnsafe(fingerprints.length * FINGERPRINT_BYTES)
    fingerprints.forEach(
      (fingerprint, i) => void bytes.writeDoubleBE(fingerprint, i * FINGERPRINT_BYTES),
    )
    try {
      appendFileSync(this.path, bytes)
    } catch (error) {
      this.failure = error as Error
    }
  }

  private load(): void {
    const file = openSync(this.path, 'r+')
    try {
      const bytes = Buffer.allocUnsafe(READ_BYTES)
      let kept = 0
      for (let total = 0; ; ) {
        const read = readSync(file, bytes, kept, READ_BYTES - kept, null)
        const end = kept + read
        const whole = end - (end % FINGERPRINT_BYTES)
        for (let at = 0; at < whole; at += FINGERPRINT_BYTES)
          this.keys.addFingerprint(bytes.readDoubleBE(at))
        bytes.copyWithin(0, whole, end)
        kept = end - whole
        total += read
        if (read > 0) continue
        // The last fingerprint may be incomplete: cut it off, so that the next one is aligned.
        if (kept > 0) ftruncateSync(file, total - kept)
        break
      }
    } finally {
      closeSync(file)
    }
  }
}

/** The path of the `CopiedKeys` file for this combination of source, cluster and prefix. */
export function copiedKeysPath(
  { host, port, database }: SourceAddress,
  clusterId: string,
  prefix: string,
  environment: Readonly<Record<string, string | undefined>>,
): string {
  const hash = createHash('sha256')
    .update(JSON.stringify([clusterId, prefix]))
    .digest('hex')
  const name = `${host.replace(/[^\w.-]/g, '_')}-${port}-${database}-${hash.slice(0, 8)}.keys`
  return join(environment.HOME || homedir(), '.cassio_import', name)
}
