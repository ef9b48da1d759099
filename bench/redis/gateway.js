/**
 * Nanoseconds of one node's event loop for each request that comes by Redis' protocol, without
 * sockets: what the node itself costs.
 *
 *   npm run bench -- gateway [--small] [--depth 16] [--connections 50] [--sync periodic] [--keys N]
 *     [--rounds N] [--inline BYTES] [--only set,get]
 *
 * Requests are laid out before, replies are counted and thrown away. CPU time, so that other work
 * on the machine disturbs it little.
 */
const { mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { parseArgs } = require('node:util')
const { nodePorts } = require('../../packages/env')
const { startNode } = require('../../packages/server')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    depth: { type: 'string', default: '16' },
    connections: { type: 'string', default: '50' },
    keys: { type: 'string', default: '100000' },
    sync: { type: 'string', default: 'periodic' },
    rounds: { type: 'string', default: '5' },
    inline: { type: 'string', default: '0' },
    only: { type: 'string', default: 'set,get' },
  },
})
const depth = Number(values.depth)
const requests = values.small ? 2_000 : 1_000_000
const value = 'v'.repeat(100)

/** A connection whose other side is this script. */
class Connection {
  remote = 'bench'
  bufferedBytes = 0
  sent = 0
  answered = 0

  setHandlers(handlers) {
    this.handlers = handlers
  }

  write(bytes) {
    // Every reply of this benchmark ends the only line that begins with + or $.
    this.answered += this.count(bytes)
    this.onAnswered?.()
  }

  writeAll(parts) {
    for (const part of parts) this.write(part)
  }

  pause() {}
  resume() {}
  end() {}
  destroy() {}
}

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-gateway-'))
  let accept
  const ports = nodePorts()
  const network = {
    listen: async (address, take) => {
      accept = take
      return { address, close: async () => {} }
    },
  }
  const address = '127.0.0.1:1'
  const node = await startNode({
    listen: address,
    members: [address],
    dataDirectory: directory,
    sync: values.sync,
    inlineWriteBytesMax: Number(values.inline),
    ports: { ...ports, network },
  })
  await node.formed
  const connections = Array.from({ length: Number(values.connections) }, () => new Connection())
  for (const connection of connections) accept(connection)
  const results = {}
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const verb of ['set', 'get']) {
      if (round > 0 && !values.only.includes(verb)) continue
      const ns = await measure(verb, connections)
      if (round > 0 || values.small) results[verb] = [...(results[verb] ?? []), ns]
    }
  }
  for (const [verb, all] of Object.entries(results)) {
    const loop = all.map((each) => each.loop).sort((a, b) => a - b)
    const threads = all.map((each) => each.all).sort((a, b) => a - b)
    console.log(
      `${verb}, depth ${depth}: ${loop[loop.length >> 1]} ns a request on the event loop ` +
        `(${loop[0]} to ${loop.at(-1)}), ${threads[threads.length >> 1]} ns on all threads`,
    )
  }
  await node.close()
  rmSync(directory, { recursive: true, force: true })
}

/** @returns CPU nanoseconds for each request. */
async function measure(verb, connections) {
  const chunks = Array.from({ length: 2_000 }, () => Buffer.from(chunkOf(verb)))
  for (const connection of connections) {
    connection.count = verb === 'set' ? countStatuses : countValues
  }
  const share = Math.ceil(requests / connections.length / depth) * depth
  let chunk = 0
  const before = cpuSeconds()
  await Promise.all(
    connections.map(
      (connection) =>
        new Promise((resolve) => {
          connection.sent = 0
          connection.answered = 0
          const send = () => {
            connection.sent += depth
            chunk = (chunk + 1) % chunks.length
            connection.handlers.onData(chunks[chunk])
          }
          connection.onAnswered = () => {
            if (connection.answered < connection.sent) return
            if (connection.sent >= share) resolve()
            else setImmediate(send)
          }
          send()
        }),
    ),
  )
  const after = cpuSeconds()
  const ns = (at) => Math.round(((after[at] - before[at]) * 1e9) / (share * connections.length))
  return { loop: ns('loop'), all: ns('all') }
}

/** CPU time of the event loop's thread (Linux only, in steps of 10 ms), and of all threads. */
function cpuSeconds() {
  const { user, system } = process.cpuUsage()
  const all = (user + system) / 1e6
  if (process.platform !== 'linux') return { loop: all, all }
  const [utime, stime] = readFileSync(`/proc/self/task/${process.pid}/stat`, 'utf8')
    .split(') ')[1]
    .split(' ')
    .slice(11, 13)
  return { loop: (Number(utime) + Number(stime)) / 100, all }
}

function chunkOf(verb) {
  let text = ''
  for (let i = 0; i < depth; i += 1) {
    const key = `key:${String(Math.floor(Math.random() * Number(values.keys))).padStart(12, '0')}`
    text +=
      verb === 'set'
        ? `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${value.length}\r\n${value}\r\n`
        : `*2\r\n$3\r\nGET\r\n$${key.length}\r\n${key}\r\n`
  }
  return text
}

function countStatuses(bytes) {
  return bytes.length / 5
}

/** Missing keys answer with 5 bytes, the others with 108: both counts follow from the length. */
function countValues(bytes) {
  let count = 0
  for (let at = 0; at < bytes.length; count += 1) at += bytes[at + 1] === 45 ? 5 : 108
  return count
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
