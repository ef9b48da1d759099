const { connect } = require('node:net')
const { performance } = require('node:perf_hooks')
const Redis = require('ioredis')
const { CassioClient } = require('../../../packages/client')
const { loadClient } = require('../../../packages/cql')
const { nodePorts } = require('../../../packages/env')
const { cpuMicros, networkBytes } = require('../compare/usage')
const { Cluster, until } = require('../../cluster/members/cluster')

/** Linux counts processor time in steps of this size. */
const TICK_MICROS = 10_000
const READ_BYTES = 256 * 1024
/** The first byte of an error in Redis' protocol. */
const MINUS = 0x2d

/** One side of a comparison: a cluster and its clients, with one shortcut off or none. */
class Side {
  /** @param off The name of the shortcut that is off. Those of the SDK begin with 'client.'. */
  constructor(off, { keys }) {
    this.off = off
    /** How many keys a workload stores if it needs many. */
    this.keys = keys
    this.flags = off === undefined || off.startsWith('client.') ? [] : ['--shortcuts-off', off]
    this.cluster = new Cluster()
    this.clients = []
  }

  /** @returns a function that works for some milliseconds, and counts `done` and `failed` calls. */
  async start({ nodes, flags = [], prepare }) {
    this.addresses = await this.cluster.found(nodes, [...this.flags, ...flags])
    await until(
      'the cluster answers',
      async () => {
        await (await this.sdk()).set('first', 1, { consistency: 'ALL' })
        return true
      },
      { everyMs: 50, withinMs: 60_000 },
    )
    return prepare(this)
  }

  async sdk() {
    const tuning = { threshold: (_name, usual) => usual, uses: (name) => name !== this.off }
    const client = new CassioClient({
      contactPoints: this.addresses,
      timeoutMs: 30_000,
      ports: { ...nodePorts(), tuning },
    })
    this.clients.push(client)
    await client.connect()
    return client
  }

  redis(node = 0) {
    const [host, port] = this.addresses[node % this.addresses.length].split(':')
    const client = new Redis({ host, port: Number(port) })
    this.clients.push(client)
    return client
  }

  async cql() {
    const [host, port] = this.addresses[0].split(':')
    const { CqlConnection } = loadClient()
    const options = { timeoutMs: 30_000, connectTimeoutMs: 30_000 }
    const connection = await CqlConnection.open(nodePorts(), { host, port: Number(port) }, options)
    this.clients.push({ disconnect: () => connection.close() })
    return connection
  }

  /** @returns a function that sends bytes, and resolves when this many have come back. */
  socket() {
    const [host, port] = this.addresses[0].split(':')
    let [missing, resolve, reject] = [0]
    const callback = (bytes, buffer) => {
      if (buffer[0] === MINUS) reject(new Error(buffer.toString('latin1', 0, bytes)))
      missing -= bytes
      if (missing === 0) resolve()
    }
    const onread = { buffer: Buffer.alloc(READ_BYTES), callback }
    const socket = connect({ host, port: Number(port), noDelay: true, onread })
    socket.on('error', (error) => reject?.(error))
    this.clients.push({ disconnect: () => socket.destroy() })
    return (request, answerBytes) =>
      new Promise((...settle) => {
        ;[resolve, reject] = settle
        missing = answerBytes
        socket.write(request)
      })
  }

  async measure(run, ms) {
    const used = () => cpuMicros([...this.cluster.nodes.values()].map(({ pid }) => pid))
    const [fromMicros, fromBytes, fromMs] = [used(), networkBytes(), performance.now()]
    const { done, failed } = await run(ms)
    return {
      failed,
      rate: (done / (performance.now() - fromMs)) * 1_000,
      cpuMicros: Math.max(TICK_MICROS, used() - fromMicros) / done,
      bytes: (networkBytes() - fromBytes) / done,
    }
  }

  async close() {
    await Promise.all(this.clients.map((client) => client.disconnect()))
    await this.cluster.close()
  }
}

module.exports = { Side }
