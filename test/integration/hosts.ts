import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { resolve } from 'node:path'
import { type Cleanup, COMMAND_DEADLINES, freePorts, LOCAL_HOST, until } from './world'

/** Real processes for the tests of services and agents. */

export const CASSIO = resolve(__dirname, '../../packages/cli/bin/cassio.js')

export class Program {
  /** Standard output and standard error. */
  said = ''
  readonly ended: Promise<number | null>
  private readonly child: ChildProcess

  constructor(cleanup: Cleanup, program: string, args: readonly string[], cwd?: string) {
    // No variable of the user may point a program elsewhere, and none may look for updates.
    const env = { PATH: process.env.PATH, CHECKPOINT_DISABLE: '1', ...COMMAND_DEADLINES }
    this.child = spawn(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
    for (const stream of [this.child.stdout!, this.child.stderr!]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.said += text
      })
    }
    this.ended = once(this.child, 'exit').then(([code]) => code)
    cleanup.add(() => this.stop('SIGKILL'))
  }

  stop(signal: NodeJS.Signals): Promise<number | null> {
    this.child.kill(signal)
    return this.ended
  }

  async says(text: string): Promise<void> {
    await until(`a program says ${text}`, () => {
      if (this.said.includes(text)) return true
      throw new Error(`it has said: ${this.said}`)
    })
  }
}

export function cassio(cleanup: Cleanup, args: readonly string[]): Program {
  return new Program(cleanup, process.execPath, [CASSIO, ...args])
}

/** Starts a cluster of one node. */
export async function startNode(cleanup: Cleanup): Promise<{ node: Program; contact: string }> {
  const contact = `${LOCAL_HOST}:${await freePorts(1)}`
  const data = await cleanup.directory()
  const node = cassio(cleanup, ['node', '--listen', contact, '--members', contact, '--data', data])
  await node.says('"formed"')
  return { node, contact }
}
