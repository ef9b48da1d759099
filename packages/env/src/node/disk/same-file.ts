import { type FileHandle, stat } from 'node:fs/promises'
import { IS_WINDOWS } from '../platform'

/** Whether `path` is a name of this open file. */
export async function isFileAt(file: FileHandle, path: string): Promise<boolean> {
  // The file ids of NTFS have 64 bits, which a number would round.
  const [own, there] = await Promise.all([
    file.stat({ bigint: true }),
    stat(path, { bigint: true }).catch(() => undefined),
  ])
  // Ignore `dev` on Windows: under Wine, and before libuv 1.51, the two calls may disagree on it.
  return own.ino === there?.ino && (IS_WINDOWS || own.dev === there.dev)
}
