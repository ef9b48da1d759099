import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { isOneFile } from '@cassiopeia/env'
import { exitCodeOf } from './signals'

/** The type of `process.execve`, which exists from Node.js 22.15. */
type Execve = (file: string, args: readonly string[], environment: NodeJS.ProcessEnv) => never

/** The arguments with which `process.execPath` runs this process's command again. */
export function ownArguments(): string[] {
  return isOneFile ? process.argv.slice(2) : [...process.execArgv, ...process.argv.slice(1)]
}

/**
 * Runs this process's `cassio node` command again, with more environment variables.
 *
 * If possible, `execve` replaces this process and keeps its pid. But older Node.js lacks `execve`,
 * and `execve` would close an IPC channel to our parent. In those cases the node runs as a child
 * process. We pass signals on to the child, and the child's messages on to our parent. The child
 * stops if this process is killed.
 *
 * @param stopping Resolves when the node should stop.
 * @returns the child's exit code.
 */
export async function restartNode(
  variables: Readonly<Record<string, string>>,
  stopping: Promise<void>,
): Promise<number> {
  const args = ownArguments()
  const env = { ...process.env, ...variables }
  const { execve } = process as { execve?: Execve }
  if (process.send === undefined) execve?.(process.execPath, [process.argv0, ...args], env)

  const stdio = ['inherit', 'inherit', 'inherit', 'ipc'] as const
  const child = spawn(process.execPath, args, { env, stdio: [...stdio] })
  let relayed = Promise.resolve()
  child.on('message', (message) => {
    if (!process.connected) return
    relayed = new Promise((resolve) => process.send!(message, () => resolve()))
  })
  // Forward SIGHUP only after the child's first message. An earlier SIGHUP could kill the child.
  child.once('message', () => process.on('SIGHUP', () => child.kill('SIGHUP')))
  void stopping.then(() => child.kill('SIGTERM'))
  const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals]
  // The child's last message may still be in the IPC channel.
  if (child.connected) await once(child, 'disconnect')
  await relayed
  return code ?? exitCodeOf(signal)
}
