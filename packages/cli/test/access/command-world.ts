import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type ClusterOptions, type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { COMMAND_DEADLINES } from '../../../../test/integration/world'
import { main } from '../../src/main'
import { fakeIo } from '../fake-io'

export const SECRET = 'a secret of more than twenty characters'

export interface Outcome {
  readonly code: number
  /** Without the last line end. */
  readonly out: string
  readonly err: string
}

type Environment = Record<string, string | undefined>

/** Runs a command line in this process. */
export async function run(
  args: string | readonly string[],
  environment: Environment = {},
  input: string | Buffer = '',
): Promise<Outcome> {
  const io = fakeIo(input, environment)
  const code = await main(typeof args === 'string' ? args.split(' ') : args, io)
  return { code, out: io.out().replace(/\n$/, ''), err: io.err() }
}

/** A cluster in this process, and a directory for the files of commands. */
export class CommandWorld {
  readonly directory = mkdtempSync(join(tmpdir(), 'cassio-access-'))
  cluster!: LoopbackCluster

  async start(options: ClusterOptions = {}): Promise<void> {
    // Commands read their flags' variables from the process, not from the given environment.
    Object.assign(process.env, COMMAND_DEADLINES)
    const node = { secret: SECRET, sync: 'none', ...options.node } as const
    this.cluster = await startCluster({ nodes: 1, ...options, node })
  }

  /** Runs a command against the cluster; by default with its secret. */
  run(
    line: string | readonly string[],
    environment: Environment = { CASSIO_SECRET: SECRET },
    input: string | Buffer = '',
  ): Promise<Outcome> {
    const args = typeof line === 'string' ? line.split(' ') : line
    return run([...args, '--contact', this.cluster.contactPoints[0]!], environment, input)
  }

  /** @returns the path. */
  write(name: string, content: string | Buffer): string {
    const path = join(this.directory, name)
    writeFileSync(path, content, { mode: 0o600 })
    return path
  }

  async close(): Promise<void> {
    delete process.env.CASSIO_TIMEOUT_MS
    await this.cluster?.close()
    rmSync(this.directory, { recursive: true, force: true })
  }
}

/** One line of text in the forms in which editors and shells save it. */
export function savedForms(line: string): [name: string, bytes: Buffer][] {
  const text = `${line.replaceAll('\n', '\r\n')}\r\n`
  return [
    ['no line end', Buffer.from(line)],
    ['CRLF', Buffer.from(text)],
    ['BOM', Buffer.from(`\ufeff${text}`)],
    ['UTF-16LE', Buffer.from(`\ufeff${text}`, 'utf16le')],
    ['UTF-16BE', Buffer.from(`\ufeff${text}`, 'utf16le').swap16()],
  ]
}
