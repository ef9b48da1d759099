/** One node with many small JSON values, for benchmarks of what its reads take from the disk. */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('../../packages/client')
const { NodeProcess } = require('./node-process')

const WRITERS = 256
const TRIES_MAX = 100
const RETRY_MS = 100
/** Files that have not changed for this long show that merges have ended. */
const QUIET_MS = 1_500

const keyOf = (i) => `order/${String(i).padStart(10, '0')}`

/** About 200 bytes. */
function jsonOf(i) {
  const word = (salt) => (Math.imul(i ^ (i << 13) ^ salt, 0x9e3779b1) >>> 0).toString(36)
  const address = `${word(2)} street ${i % 90}, ${word(3)}`
  const lines = [4, 5].map((salt) => ({ article: word(salt), amount: (i + salt) % 7 }))
  const note = `${word(6)} ${word(7)} ${word(8)}`
  return JSON.stringify({ number: i, buyer: word(1), address, lines, note, paid: i % 3 > 0 })
}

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
  static async use(repository, use) {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-filled-'))
    const flags = ['--sync', 'none', '--anti-entropy', 'false', '--rf', '1']
    const filled = new FilledNode()
    ;[filled.node] = await NodeProcess.plan(1, directory, { flags, repository })
    try {
      return await use(filled)
    } finally {
      await filled.stop()
      rmSync(directory, { recursive: true })
    }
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

module.exports = { FilledNode, jsonOf, keyOf }
