/** One node with many small JSON values, for benchmarks of what its reads take from the disk. */
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('../../packages/client')
const { NodeProcess } = require('./node-process')
const { jsonOf, keyOf } = require('./orders')

const WRITERS = 256
const TRIES_MAX = 100
const RETRY_MS = 100
/** Files that have not changed for this long show that merges have ended. */
const QUIET_MS = 1_500

const PAIR_BYTES = keyOf(0).length + jsonOf(1_000_000).length

/** Calls `work` for each number from `from` to below `to`, `width` at a time. */
async function each(from, to, width, work) {
  let next = from
  const worker = async () => {
    while (next < to) await work(next++)
  }
  await Promise.all(Array.from({ length: width }, worker))
}

class FilledNode {
  keys = 0

  /** Gives `use` a node that is not started yet, and removes it afterwards. */
  static use(repository, use) {
    const flags = ['--sync', 'none', '--anti-entropy', 'false', '--rf', '1']
    return NodeProcess.use(1, { flags, repository }, ([node]) => {
      const filled = new FilledNode(node)
      return use(filled).finally(() => filled.stop())
    })
  }

  constructor(node) {
    this.node = node
  }

  /** Starts the node, or starts it again with empty caches. */
  async start(memoryMib) {
    await this.stop()
    await this.node.start({ flags: ['--memory-bytes-max', `${memoryMib}MiB`] })
    this.client = new CassioClient({ contactPoints: [this.node.address], timeoutMs: 60_000 })
    await this.client.connect()
    // The replayed log may be larger than the new budget. A write makes the node flush it.
    if (this.keys > 0) await this.set(0)
    await this.quiet()
  }

  async stop() {
    const { client } = this
    this.client = undefined
    await client?.disconnect()
    if (this.node.child !== undefined) await this.node.stop('SIGTERM')
  }

  /** Adds keys until they and their values have this size. */
  async fill(bytes) {
    const from = this.keys
    this.keys = Math.round(bytes / PAIR_BYTES)
    await each(from, this.keys, WRITERS, (i) => this.set(i))
    await this.quiet()
  }

  /** A node that is short of processor time refuses writes. */
  async set(i) {
    for (let tries = 1; ; tries += 1) {
      try {
        return await this.client.set(keyOf(i), jsonOf(i))
      } catch (error) {
        if (error.code !== 'CASSIO_OVERLOADED' || tries === TRIES_MAX) throw error
        await sleep(RETRY_MS)
      }
    }
  }

  async quiet() {
    const tables = () => this.node.files().filter(({ path }) => path.endsWith('.table'))
    for (let before; before !== JSON.stringify(tables()); await sleep(QUIET_MS)) {
      before = JSON.stringify(tables())
    }
  }

  /** The node's bytes read and processor time for each of `count` calls of `work`. */
  async cost(count, width, work) {
    const before = this.node.usage()
    await each(0, count, width, work)
    const after = this.node.usage()
    const perCall = (name) => (after[name] - before[name]) / count
    return { readBytes: perCall('readBytes'), cpuMicros: perCall('cpuMicros') }
  }
}

module.exports = { FilledNode }
