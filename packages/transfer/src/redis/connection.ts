import { connect as connectPlain, isIP, type Socket } from 'node:net'
import { connect as connectEncrypted } from 'node:tls'
import { CassioError } from '@cassiopeia/protocol'
import { Decoder, RESP_TYPES } from '@redis/client/dist/lib/RESP/decoder'
import encodeCommand from '@redis/client/dist/lib/RESP/encoder'
import { formatSource, type SourceAddress } from './source-url'

/** A reply of Redis. Strings are Buffers, integers are numbers, and a missing value is null. */
export type Reply = string | number | Buffer | null | readonly Reply[]

export interface Login {
  readonly address: SourceAddress
  readonly password: string | undefined
}

export class RedisErrorReply extends Error {
  /** The first word of the error message, such as `NOPERM`. */
  readonly word: string

  constructor(message: string) {
    super(message)
    this.word = message.split(' ', 1)[0]!
  }
}

/** Transient errors: Redis is loading its data, running a script, or looking for its master. */
const TRANSIENT = new Set(['LOADING', 'BUSY', 'TRYAGAIN', 'MASTERDOWN', 'CLUSTERDOWN'])
const LOGIN = new Set(['NOAUTH', 'WRONGPASS'])
/** A long timeout, because another client's slow command blocks all of Redis. */
const REPLY_TIMEOUT_MS = 30_000
const KEEP_ALIVE_MS = 10_000
const TYPE_MAPPING = Object.freeze({ [RESP_TYPES.BLOB_STRING]: Buffer })

const ADVICE = 'Check that Redis is running, and that this machine can reach its port.'
const ENCRYPTED_ADVICE =
  'Check that Redis is running and uses TLS on this port. If its certificate is signed by your own authority, name that certificate with NODE_EXTRA_CA_CERTS.'

interface Waiting {
  readonly resolve: (reply: Reply) => void
  readonly reject: (error: unknown) => void
}

/** A pipelined connection to Redis. Commands of one event loop turn are sent in one write. */
export class RedisConnection {
  /** Called with each message that is not a reply to a command. */
  onPush: (message: readonly Reply[]) => void = () => {}
  onLost: () => void = () => {}
  private readonly waiting: Waiting[] = []
  /** The number of answered commands at the beginning of `waiting`. */
  private answered = 0
  private failure: CassioError | undefined
  private unsent: Buffer[] = []

  private constructor(
    private readonly socket: Socket,
    private readonly address: SourceAddress,
  ) {
    const decoder = new Decoder({
      onReply: (reply) => this.next().resolve(reply),
      onErrorReply: ({ message }) => this.next().reject(this.errorOf(message)),
      onPush: (message) => {
        // Redis sends this reply to SUBSCRIBE as a push message.
        if (String(message[0]) === 'subscribe') this.next().resolve(null)
        else this.onPush(message)
      },
      getTypeMapping: () => TYPE_MAPPING,
    })
    socket.setKeepAlive(true, KEEP_ALIVE_MS)
    socket.setNoDelay(true)
    socket.setTimeout(REPLY_TIMEOUT_MS).on('timeout', () => {
      if (this.waiting.length > this.answered) this.end('Redis does not answer')
    })
    socket.on('data', (chunk) => {
      try {
        decoder.write(chunk)
      } catch {
        this.end('the server is not a Redis')
      }
    })
    socket.on('error', (error) => this.end(error.message))
    socket.on('close', () => this.end('the connection was closed'))
  }

  /** Connects, logs in and selects the database. @throws CassioError */
  static async open({ address, password }: Login): Promise<RedisConnection> {
    const { host, port, database, isEncrypted, user } = address
    const socket = isEncrypted
      ? connectEncrypted({ host, port, ...(isIP(host) === 0 && { servername: host }) })
      : connectPlain({ host, port })
    const connection = new RedisConnection(socket, address)
    try {
      if (password !== undefined) {
        await connection.call('AUTH', ...(user === undefined ? [] : [user]), password)
      }
      if (database !== 0) await connection.call('SELECT', String(database))
      return connection
    } catch (error) {
      connection.close()
      throw error
    }
  }

  /**
   * Sends a command.
   * @throws RedisErrorReply; CassioError if the connection is lost, the login fails, or Redis is
   * busy.
   */
  call(...words: readonly (string | Buffer)[]): Promise<Reply> {
    if (this.failure !== undefined) return Promise.reject(this.failure)
    if (this.unsent.length === 0) setImmediate(() => this.send())
    for (const part of encodeCommand([...words])) {
      this.unsent.push(typeof part === 'string' ? Buffer.from(part) : part)
    }
    return new Promise((resolve, reject) => {
      this.waiting.push({ resolve, reject })
    })
  }

  close(): void {
    this.end('the import closed the connection')
  }

  private send(): void {
    const { unsent } = this
    this.unsent = []
    this.socket.write(Buffer.concat(unsent))
  }

  private next(): Waiting {
    const next = this.waiting[this.answered]!
    this.answered += 1
    if (this.answered === this.waiting.length) {
      this.waiting.length = 0
      this.answered = 0
    } else if (this.answered > 4_096) {
      this.waiting.splice(0, this.answered)
      this.answered = 0
    }
    return next
  }

  private errorOf(message: string): Error {
    const refusal = new RedisErrorReply(message)
    const name = formatSource(this.address)
    if (TRANSIENT.has(refusal.word)) {
      return new CassioError('CASSIO_OVERLOADED', `${name}: ${message}`)
    }
    if (!LOGIN.has(refusal.word)) return refusal
    return new CassioError('CASSIO_UNAUTHORIZED', `${name} asks for a password: ${message}`, {
      advice:
        'Set the variable REDISCLI_AUTH, or give a file with --password-file. A user name belongs in the URL: redis://USER@HOST.',
    })
  }

  private end(why: string): void {
    if (this.failure !== undefined) return
    const { address } = this
    const advice = address.isEncrypted ? ENCRYPTED_ADVICE : ADVICE
    const message = `${formatSource(address)}: ${why}`
    this.failure = new CassioError('CASSIO_CONNECTION', message, { advice })
    this.socket.destroy()
    for (const { reject } of this.waiting.splice(0).slice(this.answered)) reject(this.failure)
    this.onLost()
  }
}

export interface RedisCaller {
  call(...words: readonly (string | Buffer)[]): Promise<Reply>
}
