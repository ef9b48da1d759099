// @ts-check
const { readdirSync, statSync } = require('node:fs')
const { join } = require('node:path')
const { loadClient } = require('@cassiopeia/cql')
const { nodePorts } = require('@cassiopeia/env')
const { parseAddress } = require('@cassiopeia/protocol')
const { cpuMicros } = require('../../common/cpu-time')

/** @typedef {Awaited<ReturnType<typeof openSide>>} Side */

/** Connects to a server, and uses a new keyspace. @param {any} server From `withServers`. */
async function openSide({ name, version, settings, addresses, pids, directory }) {
  const address = parseAddress(addresses[0])
  const connection = await loadClient().CqlConnection.open(nodePorts(), address, {
    timeoutMs: 60_000,
  })
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
  await connection.query(`CREATE KEYSPACE indexed WITH replication = ${replication}`)
  await connection.use('indexed')
  const diskBytes = () =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .map((path) => statSync(join(directory, path), { throwIfNoEntry: false })?.size ?? 0)
      .reduce((sum, bytes) => sum + bytes, 0)
  const about = `${name} ${version}: ${settings}`
  return { name: String(name), about, connection, diskBytes, micros: () => cpuMicros(pids[0]) }
}

/** @param {number} value */
function int(value) {
  const bytes = Buffer.allocUnsafe(4)
  bytes.writeInt32BE(value)
  return bytes
}

module.exports = { int, openSide }
