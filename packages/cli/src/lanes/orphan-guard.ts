import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'

/** Reads lines of pids until its input closes, and then kills those of the last line. */
const SCRIPT = 'trap "" HUP INT TERM; pids=; while read -r line; do pids=$line; done; kill -9 $pids'

/**
 * Kills the lanes when this process ends, even by `kill -9`. A lane also ends by itself when its
 * channel closes, but not while it is stopped or its event loop is blocked. Node.js has no
 * `PR_SET_PDEATHSIG`, so a shell waits for the end of a pipe from this process.
 */
export class OrphanGuard {
  private shell: ChildProcess | undefined
  private readonly pids = new Set<number>()

  watch(child: ChildProcess): void {
    const { pid } = child
    if (pid === undefined) return
    this.pids.add(pid)
    this.update()
    child.once('exit', () => {
      this.pids.delete(pid)
      this.update()
    })
  }

  /** Ends the shell. Call it after the last lane has ended. */
  async close(): Promise<void> {
    const { shell } = this
    if (shell?.pid === undefined) return
    shell.stdin?.end()
    await once(shell, 'exit')
  }

  private update(): void {
    this.shell ??= this.startShell()
    this.shell.stdin?.write(`${[...this.pids].join(' ')}\n`)
  }

  private startShell(): ChildProcess {
    const shell = spawn('/bin/sh', ['-c', SCRIPT], {
      stdio: ['pipe', 'ignore', 'ignore'],
      env: {},
      detached: true,
    })
    // Only containers lack a shell, and their processes all end with the first.
    shell.on('error', () => {})
    shell.stdin?.on('error', () => {})
    shell.once('exit', (_, signal) => {
      this.shell = undefined
      if (signal === 'SIGKILL') this.update()
    })
    return shell
  }
}
