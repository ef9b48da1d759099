import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { IS_WINDOWS } from '../platform'
import { emitWarning } from './process-warning'

/** Whether a `detached` child leads a process group, which one signal can reach as a whole. */
export const HAS_PROCESS_GROUPS: boolean = !IS_WINDOWS

/** The timeout of `taskkill`, which blocks the event loop, usually for a fraction of a second. */
const TASKKILL_TIMEOUT_MS = 10_000

/**
 * Kills a child and its descendants on Windows. Killing only cmd.exe would leave the program that
 * it has started. A process whose parent has already ended is not found.
 */
export function killWindowsTree(child: ChildProcess): void {
  // After the child's end, its pid may belong to another program.
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return
  const { spawnSync } = require('node:child_process') as typeof import('node:child_process')
  // Without a full path, Windows would first look for the program in the current folder.
  const taskkill = join(process.env.SystemRoot ?? 'C:\\Windows', 'System32', 'taskkill.exe')
  const options = { stdio: 'ignore', windowsHide: true, timeout: TASKKILL_TIMEOUT_MS } as const
  const { status } = spawnSync(taskkill, ['/pid', String(child.pid), '/t', '/f'], options)
  // If the child ended by itself meanwhile, both kills fail, and there is no warning.
  if (status !== 0 && child.kill('SIGKILL')) {
    emitWarning(`taskkill failed, so programs that pid ${child.pid} has started may still run`)
  }
}
