import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { isOneFile } from '@cassiopeia/env'
import { exitCodeOf } from './signals'

/** Node.js has it from 22.15 on. */
type Execve = (file: string, args: readonly string[], environment: NodeJS.ProcessEnv) => never

/**
 * Runs this process's `cassio node` again, with more variables in its environment.
 *
 * Where Node.js can, the new program replaces this one and keeps its process id. That would close
 * a channel to the parent. So with one, and on earlier versions, the node becomes a child. It gets
 * the signals, its messages go to the parent, and it stops if this process is killed.
 *
 * @param stopping Resolves when the node should stop.
 * @returns the child's exit code.
 */
export async function restartNode(
  variables: Readonly<Record<string, string>>,
  stopping: Promise<void>,
): Promise<number> {
  const args = isOneFile ? process.argv.slice(2) : [...process.execArgv, ...process.argv.slice(1)]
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
  // Until the node has its own listener, SIGHUP would end it.
  child.once('message', () => process.on('SIGHUP', () => child.kill('SIGHUP')))
  void stopping.then(() => child.kill('SIGTERM'))
  const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals]
  // Its last message may still be in the channel.
  if (child.connected) await once(child, 'disconnect')
  await relayed
  return code ?? exitCodeOf(signal)
}
