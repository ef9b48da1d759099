import { once } from 'node:events'
import {
  chmod,
  chown,
  type FileHandle,
  open,
  readFile,
  readlink,
  realpath,
  stat,
} from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import type { ConfigFiles, FileAccess, FileFacts } from '../../ports/config-files'
import { IS_WINDOWS } from '../platform'

/**
 * A shell script that waits for its parent process to die (stdin closes without a line), and then
 * restores the file $1 from the backup $2. If $3 is set, the backup is copied rather than moved.
 */
const AT_DEATH = `trap '' HUP INT TERM PIPE; echo; read -r line ||
  if [ -z "$2" ]; then rm -f -- "$1"
  elif [ -n "$3" ] || ! mv -f -- "$2" "$1"; then cat < "$2" > "$1" && rm -f -- "$2"; fi`

export class NodeConfigFiles implements ConfigFiles {
  async resolve(path: string): Promise<string> {
    const found = await stat(path).catch(ignoreMissing)
    if (found?.isFile() === false) {
      throw Object.assign(new Error(`${path} is not a regular file`), { code: 'EINVAL' })
    }
    if (found !== undefined) return realpath(path)
    const directory = await realpath(dirname(path))
    const link = await readlink(path).catch(ignoreMissing)
    if (link === undefined) return join(directory, basename(path))
    return this.resolve(resolve(directory, link))
  }

  read(path: string): Promise<Buffer> {
    return readFile(path)
  }

  async stat(path: string): Promise<FileFacts | undefined> {
    const found = await stat(path).catch(ignoreMissing)
    if (found === undefined) return undefined
    const { mode, uid, gid, ino, size, mtimeMs, ctimeMs } = found
    return { mode, uid, gid, version: [ino, size, mtimeMs, ctimeMs].join() }
  }

  /** @see proc_pid_mountinfo(5): the mount point is field 5, with white space in octal. */
  async isMounted(path: string): Promise<boolean> {
    const mounts = await readFile('/proc/self/mountinfo', 'utf8').catch(() => '')
    const octal = (character: string) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`
    const escaped = path.replace(/[ \t\n\\]/g, octal)
    return mounts.split('\n').some((line) => line.split(' ')[4] === escaped)
  }

  async overwrite(path: string, bytes?: Buffer): Promise<void> {
    const file = await open(path, 'r+')
    try {
      if (bytes === undefined) return
      const { size } = await file.stat()
      // Write the part beyond the old end first: if the disk is full, the old content survives.
      await writeRange(file, bytes, size, bytes.length).catch(async (error) => {
        await file.truncate(size)
        throw error
      })
      await writeRange(file, bytes, 0, Math.min(size, bytes.length))
      await file.truncate(bytes.length)
      await file.sync()
    } finally {
      await file.close()
    }
  }

  async copyAccess(from: string, to: string, otherwise?: FileAccess): Promise<void> {
    const model = (await this.stat(from)) ?? otherwise
    if (model === undefined) return chmod(to, 0o644 & ~process.umask())
    const own = await stat(to)
    if (own.uid !== model.uid || own.gid !== model.gid) await chown(to, model.uid, model.gid)
    await chmod(to, model.mode & 0o777)
  }

  async restoreAtDeath(
    path: string,
    backup: string | undefined,
    inPlace = false,
  ): Promise<() => Promise<void>> {
    if (IS_WINDOWS) return async () => {}
    // Loaded lazily, because nodes never need this module.
    const { spawn } = require('node:child_process') as typeof import('node:child_process')
    const child = spawn(
      '/bin/sh',
      ['-c', AT_DEATH, 'sh', path, backup ?? '', inPlace ? 'in-place' : ''],
      {
        detached: true,
        stdio: ['pipe', 'pipe', 'ignore'],
      },
    )
    const ended = once(child, 'close')
    child.stdin?.on('error', () => {})
    await Promise.race([ended, once(child.stdout.resume(), 'data')])
    return async () => {
      child.stdin.end('\n')
      await ended
    }
  }

  async signal(pidFile: string, signal: string): Promise<void> {
    const text = (await readFile(pidFile, 'utf8')).trim()
    // 0 and negative numbers would address whole groups of processes.
    if (!/^[1-9]\d{0,8}$/.test(text)) throw new Error(`${pidFile} contains no process number`)
    process.kill(Number(text), signal)
  }
}

async function writeRange(
  file: FileHandle,
  bytes: Buffer,
  from: number,
  to: number,
): Promise<void> {
  for (let at = from; at < to; ) at += (await file.write(bytes, at, to - at, at)).bytesWritten
}

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
  return undefined
}
