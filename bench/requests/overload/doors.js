/**
 * Clients that write one key for each `call(key, done)`. `done` gets 'ok', 'refused' (overloaded,
 * and not applied) or 'failed'. `fit(maximum)` prepares a client for nodes of that speed.
 */
const { once } = require('node:events')
const { connect } = require('node:net')
const { join } = require('node:path')

const VALUE = 'x'.repeat(100)
/** A pool has a connection for each call that is served in this time: more than nodes let wait. */
const POOL_SECONDS = 0.8
const POOL_FIRST = 600
const POOL_MAX = 6_000
const PIPELINES = { connections: 30, depth: 256 }

async function sdk(contactPoints, checkout) {
  const { CassioClient } = require(join(checkout, 'packages/client'))
  const client = new CassioClient({ contactPoints })
  await client.connect()
  const judge = ({ code, applied }) =>
    code === 'CASSIO_OVERLOADED' && applied === 'none' ? 'refused' : 'failed'
  return {
    connections: contactPoints.length,
    call: (key, done) =>
      client.set(key, VALUE).then(
        () => done('ok'),
        (error) => done(judge(error)),
      ),
    fit: async () => {},
    close: () => client.disconnect(),
  }
}

/** `answer` finds the answer that begins at `at`, and returns undefined while it is incomplete. */
const REDIS = {
  request: (key) =>
    `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${VALUE.length}\r\n${VALUE}\r\n`,
  answer(text, at) {
    const end = text.indexOf('\n', at) + 1
    if (end === 0) return undefined
    if (text[at] === '+') return { end, outcome: 'ok' }
    const isRefusal = /^-\w+ CASSIO_OVERLOADED (?!.*may have been)/.test(text.slice(at, end))
    return { end, outcome: isRefusal ? 'refused' : 'failed' }
  },
}

const HTTP = {
  request: (key) =>
    `PUT /v1/keys/${key} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${VALUE.length}\r\n\r\n${VALUE}`,
  answer(text, at) {
    const headEnd = text.indexOf('\r\n\r\n', at) + 4
    if (headEnd < 4) return undefined
    const head = text.slice(at, headEnd)
    const end = headEnd + Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0)
    if (text.length < end) return undefined
    if (head.startsWith('HTTP/1.1 204')) return { end, outcome: 'ok' }
    return { end, outcome: head.includes('Retry-After') ? 'refused' : 'failed' }
  },
}

/** Connections with up to `depth` unanswered requests. If all are busy, it refuses a call itself. */
class Pool {
  constructor(addresses, dialect, depth) {
    Object.assign(this, { addresses, dialect, depth })
    this.all = []
    /** Each connection once for each request that it can still take. */
    this.free = []
  }

  get connections() {
    return this.all.length
  }

  async grow(connections) {
    while (this.all.length < connections) {
      const count = Math.min(connections - this.all.length, 60)
      const added = await Promise.all(Array.from({ length: count }, () => this.open()))
      for (let i = 0; i < this.depth; i += 1) this.free.push(...added)
    }
    return this
  }

  async fit(maximum) {
    if (this.depth === 1) await this.grow(Math.min(POOL_MAX, Math.round(maximum * POOL_SECONDS)))
  }

  call(key, done) {
    const connection = this.free.shift()
    if (connection === undefined) {
      done('refused')
      return
    }
    connection.send(key, (outcome) => {
      if (!connection.socket.destroyed) this.free.push(connection)
      done(outcome)
    })
  }

  async close() {
    for (const { socket } of this.all) socket.destroy()
  }

  async open() {
    const address = this.addresses[this.all.length % this.addresses.length]
    const connection = new Connection(address, this.dialect)
    this.all.push(connection)
    await once(connection.socket, 'connect')
    // A node closes connections that stay silent.
    await new Promise((resolve) =>
      connection.send(`first:${this.all.indexOf(connection)}`, resolve),
    )
    return connection
  }
}

class Connection {
  constructor(address, dialect) {
    const [host, port] = address.split(':')
    this.dialect = dialect
    this.waiting = []
    this.input = ''
    this.output = ''
    this.socket = connect({ host, port: Number(port), noDelay: true }).setEncoding('latin1')
    this.socket.on('data', (text) => this.receive(text))
    this.socket.on('error', () => {})
    this.socket.on('close', () => {
      for (const done of this.waiting.splice(0)) done('failed')
    })
  }

  send(key, done) {
    if (this.socket.destroyed) {
      done('failed')
      return
    }
    if (this.output === '') setImmediate(() => this.flush())
    this.output += this.dialect.request(key)
    this.waiting.push(done)
  }

  flush() {
    this.socket.write(this.output, 'latin1')
    this.output = ''
  }

  receive(text) {
    const input = this.input + text
    let at = 0
    for (let found = this.dialect.answer(input, 0); found; found = this.dialect.answer(input, at)) {
      at = found.end
      this.waiting.shift()?.(found.outcome)
    }
    this.input = input.slice(at)
  }
}

const DOORS = {
  sdk,
  redis: (addresses) => new Pool(addresses, REDIS, 1).grow(POOL_FIRST),
  pipelines: (addresses) => new Pool(addresses, REDIS, PIPELINES.depth).grow(PIPELINES.connections),
  http: (addresses) => new Pool(addresses, HTTP, 1).grow(POOL_FIRST),
}

module.exports = { DOORS }
