/**
 * What one XADD costs on streams of several sizes: time, and CPU of all nodes together. Each keeps
 * the stream at its size by MAXLEN, as BullMQ does.
 *
 *   npm run bench -- streams [--small] [--sizes 0.0625,1,4,15] [--nodes 1,3] [--entry-bytes 4096]
 *     [--checkout DIRECTORY]
 */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { Redis } = require('ioredis')
const { cpuMicros } = require('../requests/compare/usage')
const cassio = require('../peers/cassio')
const { killAll } = require('../peers/launch')

const MIB = 1024 * 1024
/** Bytes of one transaction that fills a stream. */
const FILLED_BYTES = 2 * MIB

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    sizes: { type: 'string' },
    nodes: { type: 'string' },
    'entry-bytes': { type: 'string', default: '4096' },
    checkout: { type: 'string' },
  },
})
const sizes = (values.sizes ?? (values.small ? '0.0625' : '0.0625,1,4,15')).split(',').map(Number)
const nodeCounts = (values.nodes ?? (values.small ? '1' : '1,3')).split(',').map(Number)
const entryBytes = Number(values['entry-bytes'])
const checkout = values.checkout && resolve(values.checkout)
const measured = values.small ? 5 : 100

async function main() {
  console.log('| nodes | stream, MiB | XADD, ms: median | p90 | CPU of all nodes, ms |')
  console.log('| ---: | ---: | ---: | ---: | ---: |')
  for (const nodes of nodeCounts) {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
    const maxValue = String(16 * MIB)
    const server = await cassio.start({ nodes, directory, maxValue, sync: 'periodic', checkout })
    const [host, port] = server.addresses[0].split(':')
    const client = new Redis({ host, port })
    try {
      for (const size of sizes) {
        const { times, cpuMs } = await measure(client, server, `stream:${size}`, size * MIB)
        const at = (part) => times[Math.floor(times.length * part)].toFixed(1)
        console.log(`| ${nodes} | ${size} | ${at(0.5)} | ${at(0.9)} | ${cpuMs.toFixed(1)} |`)
      }
    } finally {
      client.disconnect()
      await server.stop()
      rmSync(directory, { recursive: true, force: true })
    }
  }
}

async function measure(client, { pids }, key, bytes) {
  const value = Buffer.alloc(entryBytes, 'x')
  const count = Math.max(1, Math.floor(bytes / (entryBytes + 64)))
  const each = Math.ceil(FILLED_BYTES / entryBytes)
  for (let from = 0; from < count; from += each) {
    const batch = client.multi()
    for (let i = from; i < Math.min(count, from + each); i += 1) batch.xadd(key, '*', 'd', value)
    await batch.exec()
  }
  const add = () => client.xadd(key, 'MAXLEN', '~', count, '*', 'd', value)
  for (let i = 0; i < measured / 5; i += 1) await add()
  const times = []
  const fromMicros = cpuMicros(pids)
  for (let i = 0; i < measured; i += 1) {
    const fromMs = performance.now()
    await add()
    times.push(performance.now() - fromMs)
  }
  const cpuMs = (cpuMicros(pids) - fromMicros) / 1000 / measured
  await client.del(key)
  return { times: times.sort((a, b) => a - b), cpuMs }
}

process.once('exit', killAll)
main().then(
  () => process.exit(),
  (error) => {
    console.error(error)
    process.exit(1)
  },
)
