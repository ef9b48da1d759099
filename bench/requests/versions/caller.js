/**
 * The program of `sdk-cost.js`. For each message from its parent, it calls for that many
 * milliseconds, and answers with its microseconds of processor time for a call.
 */
const { resolve } = require('node:path')
const { fail } = require('../../common/report')
const { callFor } = require('./call-for')

const KEYS = 10_000
const IN_FLIGHT = 256
const VALUES = { bytes: Buffer.alloc(100, 'v'), object: { id: 7, name: 'v'.repeat(85) } }

async function main(repository, address, command, keyBytes, kind) {
  const value = VALUES[kind]
  const { CassioClient } = require(resolve(repository, 'dist/packages/client'))
  const client = new CassioClient({ contactPoints: [address], timeoutMs: 30_000 })
  await client.connect()
  const keys = Array.from({ length: KEYS }, (_, n) => `${n}`.padStart(Number(keyBytes), 'key:'))
  await client.setMany(keys.map((key) => [key, value]))
  let next = 0
  const call = {
    get: () => client.get(keys[next++ % KEYS]),
    set: () => client.set(keys[next++ % KEYS], value),
  }[command]
  process.on('message', async (turnMs) => {
    const before = process.cpuUsage()
    const calls = await callFor(turnMs, IN_FLIGHT, call)
    const { user, system } = process.cpuUsage(before)
    process.send((user + system) / calls)
  })
  process.on('disconnect', () => client.disconnect())
  process.send('ready')
}

main(...process.argv.slice(2)).catch(fail)
