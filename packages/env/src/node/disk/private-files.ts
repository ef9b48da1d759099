import { mkdirSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'

/**
 * Files and directories belong to the user alone, whatever the umask: keys and values may be
 * private, and also appear in error logs.
 */
export const PRIVATE_FILE = 0o600
const PRIVATE_DIRECTORY = 0o700

/**
 * Creates a directory and its missing parents, one at a time. Node.js's `recursive` option is
 * avoided: it hangs if the file system reports a path as missing although its parent exists, as
 * /proc does.
 * @returns the first directory that was created; undefined if all existed.
 */
export function makePrivateDirectory(path: string): string | undefined {
  const parent = dirname(resolve(path))
  let first: string | undefined
  for (let attempt = 0; ; attempt += 1) {
    try {
      mkdirSync(path, PRIVATE_DIRECTORY)
      return first ?? path
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'EEXIST' && statSync(path).isDirectory()) return first
      if (code !== 'ENOENT' || parent === path || attempt > 0) throw error
      first = makePrivateDirectory(parent)
    }
  }
}
