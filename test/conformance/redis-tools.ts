import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { parseAddress } from '@cassiopeia/protocol'
import { type Answer, ReplyParser } from '../../packages/redis/test/reply-parser'
import { encodeRequest } from '../../packages/redis/test/resp-client'
import { type Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'

/** Programs of Redis, where they are installed, and a connection to whatever speaks its protocol. */

/** `test` when the program is installed; else a test that is left out, and a line that says so. */
export function testWith(program: string): jest.It {
  const isThere = spawnSync(program, ['--version']).status === 0
  if (!isThere) process.stderr.write(`left out, since ${program} is not installed: `)
  return isThere ? test : test.skip
}

/** Runs a program to its end. @returns all that it has said. */
export async function run(program: string, args: readonly string[], input = ''): Promise<string> {
  const child = spawn(program, args, { stdio: 'pipe' })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output += text
    })
  }
  child.stdin.end(input)
  await once(child, 'close')
  return output
}

/** Starts a Redis that keeps nothing. @returns its address. */
export async function startRedis(cleanup: Cleanup, more: readonly string[] = []): Promise<string> {
  const port = String(await freePorts(1))
  const directory = await cleanup.directory()
  const args = ['--port', port, '--bind', LOCAL_HOST, '--save', '', '--dir', directory, ...more]
  const child: ChildProcess = spawn('redis-server', args, { stdio: 'ignore' })
  cleanup.add(async () => {
    if (child.exitCode !== null) return
    child.kill('SIGKILL')
    await once(child, 'exit')
  })
  const address = `${LOCAL_HOST}:${port}`
  await until('Redis listens', async () => {
    const connection = await RawRedis.open(address)
    connection.close()
    return true
  })
  return address
}

/** An answer, and its bytes, which tell types as well. */
export interface Reply {
  readonly answer: Answer
  readonly raw: string
}

/** A connection on which answers are seen as they are, without a client's own ideas. */
export class RawRedis {
  private readonly parser = new ReplyParser()
  private reading: Promise<unknown> = Promise.resolve()

  private constructor(private readonly socket: Socket) {
    socket.on('data', (chunk: Buffer) => this.parser.feed(chunk))
  }

  static async open(address: string): Promise<RawRedis> {
    const socket = connect(parseAddress(address))
    await once(socket, 'connect')
    return new RawRedis(socket)
  }

  async ask(...args: readonly (string | number | Buffer)[]): Promise<Answer> {
    return (await this.reply(...args)).answer
  }

  reply(...args: readonly (string | number | Buffer)[]): Promise<Reply> {
    this.socket.write(encodeRequest(args))
    return this.next()
  }

  /** The next answer or message. */
  next(): Promise<Reply> {
    // Readers take turns, so that each gets the answer to its own request.
    const reply = this.reading.then(() => this.read())
    this.reading = reply.catch(() => {})
    return reply
  }

  private async read(): Promise<Reply> {
    for (;;) {
      const found = this.parser.next()
      if (found !== undefined) return found
      await once(this.socket, 'data')
    }
  }

  close(): void {
    this.socket.destroy()
  }
}
