import type { Connection, Ports } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { type Answer, ReplyParser } from '../../../packages/redis/test/reply-parser'
import { encodeRequest } from '../../../packages/redis/test/resp-client'

export type { Answer }
export type Command = readonly (string | number | Buffer)[]

/** A failed call, and whether it may have taken effect. */
export class CallError extends Error {
  constructor(
    message: string,
    readonly applied: 'none' | 'unknown',
  ) {
    super(message)
  }
}

/** After this time without an answer the client gives its connection up. */
const ANSWER_TIMEOUT_MS = 15_000

interface Session {
  readonly connection: Connection
  readonly waiting: ((answer: Answer) => void)[]
  selected?: Promise<Answer[]>
  lose(): void
}

/**
 * A Redis client on a simulated machine. It never repeats a command. After it has lost a
 * connection, its next call connects to the next node.
 */
export class RedisClient {
  /** Gets the messages of subscriptions: all that arrives as `message` or `pmessage`. */
  onMessage: ((message: readonly Answer[]) => void) | undefined
  /** The number of connections so far. Subscriptions and the order of commands end with each. */
  connections = 0
  private session: Session | undefined

  constructor(
    private readonly ports: Ports,
    private readonly addresses: () => readonly string[],
    private node: number,
    /** Selected at the beginning of each connection. */
    private readonly keyspace?: string,
  ) {}

  get isConnected(): boolean {
    return this.session !== undefined
  }

  /** @throws CallError */
  async call(...command: Command): Promise<Answer> {
    return orThrow((await this.pipeline([command]))[0]!)
  }

  /** Runs the commands between MULTI and EXEC. @throws CallError */
  async multi(commands: readonly Command[]): Promise<Answer[]> {
    const answers = await this.pipeline([['MULTI'], ...commands, ['EXEC']])
    return orThrow(answers.at(-1)!) as Answer[]
  }

  /** Sends the commands in one write. A failed one has a `CallError` as its answer. */
  async pipeline(commands: readonly Command[]): Promise<Answer[]> {
    this.session ??= this.connect()
    const { session, keyspace } = this
    if (keyspace === undefined) return this.send(session, commands)
    // Commands behind a refused SELECT would run in the default keyspace.
    session.selected ??= this.send(session, [['SELECT', keyspace]])
    const [answer] = await session.selected
    if (answer === 'OK' && session === this.session) return this.send(session, commands)
    session.lose()
    return commands.map(() => new CallError(`SELECT: ${answer}`, 'none'))
  }

  close(): void {
    this.session?.lose()
  }

  private send(session: Session, commands: readonly Command[]): Promise<Answer[]> {
    const { connection, waiting, lose } = session
    const timer = this.ports.timers.after(ANSWER_TIMEOUT_MS, lose)
    const answers = commands.map(() => new Promise<Answer>((resolve) => waiting.push(resolve)))
    connection.write(Buffer.concat(commands.map(encodeRequest)))
    return Promise.all(answers).finally(() => timer.cancel())
  }

  private connect(): Session {
    const addresses = this.addresses()
    const address = addresses[(this.node + this.connections) % addresses.length]!
    this.connections += 1
    const parser = new ReplyParser()
    const waiting: Session['waiting'] = []
    let isOpen = false
    const lose = () => {
      if (this.session?.connection === connection) this.session = undefined
      connection.destroy()
      const error = new CallError('the connection is lost', isOpen ? 'unknown' : 'none')
      for (const resolve of waiting.splice(0)) resolve(error)
    }
    const connection = this.ports.network.dial(parseAddress(address), {
      onOpen: () => {
        isOpen = true
      },
      onData: (chunk) => {
        parser.feed(Buffer.from(chunk))
        for (let found = parser.next(); found !== undefined; found = parser.next()) {
          const { answer } = found
          if (this.onMessage !== undefined && isMessage(answer)) this.onMessage(answer)
          else waiting.shift()?.(answer instanceof Error ? errorOf(answer.message) : answer)
        }
      },
      onClose: lose,
    })
    return { connection, waiting, lose }
  }
}

function isMessage(answer: Answer): answer is Answer[] {
  return Array.isArray(answer) && (answer[0] === 'message' || answer[0] === 'pmessage')
}

/** Reads an error as docs/reference/redis-commands.md tells clients to. */
function errorOf(text: string): CallError {
  const isUnknown = text.startsWith('ERR') && text.includes('may have been applied')
  return new CallError(text, isUnknown ? 'unknown' : 'none')
}

function orThrow(answer: Answer): Answer {
  if (answer instanceof Error) throw answer
  return answer
}
