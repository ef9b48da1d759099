import { once } from 'node:events'
import { chmod, chown, readFile, readlink, realpath, stat } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import type { ConfigFiles } from '../config-files'

/** `read` fails when the pipe closes without a line, which happens only if the parent has died. */
const AT_DEATH = `trap '' HUP INT TERM PIPE; echo; read -r line ||
  if [ -n "$2" ]; then mv -f -- "$2" "$1"; else rm -f -- "$1"; fi`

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

  async copyAccess(from: string, to: string): Promise<void> {
    const model = await stat(from).catch(ignoreMissing)
    if (model === undefined) return chmod(to, 0o644 & ~process.umask())
    const own = await stat(to)
    if (own.uid !== model.uid || own.gid !== model.gid) await chown(to, model.uid, model.gid)
    await chmod(to, model.mode & 0o777)
  }

  async restoreAtDeath(path: string, backup: string | undefined): Promise<() => Promise<void>> {
    if (process.platform === 'win32') return async () => {}
    // Nodes do not need this module.
    const { spawn } = require('node:child_process') as typeof import('node:child_process')
    const child = spawn('/bin/sh', ['-c', AT_DEATH, 'sh', path, backup ?? ''], {
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore'],
    })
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

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
  return undefined
}
