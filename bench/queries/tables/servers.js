/** The servers of the benchmarks `rows` and `ycsb-cql`, and connections to them. */
const { CqlLevel, loadClient } = require('../../../packages/cql')
const { nodePorts } = require('../../../packages/env')
const { nodeBelow } = require('../../common/node-process')
const { listening } = require('../../common/processes')
const { TURN_SECONDS_MIN } = require('../../common/warm-up')
const cassandra = require('../../peers/cassandra')
const cassio = require('../../peers/cassio')
const { withServers } = require('../../peers/launch')

/** The gocql of go-ycsb looks for further nodes on this port, whatever its contact points say. */
const PORT = 9042
const OUR_SETTINGS = {
  // Cassandra's default. Both systems acknowledge a write before they sync it.
  'sync-interval-ms': '10000',
  // Like Cassandra's timeouts here, so that a busy machine makes a node slow and not fail.
  'resp-timeout-ms': '30000',
}
const KEYSPACE = 'bench'
const TIMEOUT_MS = 60_000

const SERVER_FLAGS = {
  nodes: { type: 'string', default: '1,3' },
  systems: { type: 'string', default: 'cassio,cassandra' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: String(TURN_SECONDS_MIN) },
  'windows-max': { type: 'string', default: '40' },
}

/** Returns loopback addresses on which `PORT` was free a moment ago. */
async function freeHosts(nodes) {
  const byte = () => 1 + Math.floor(Math.random() * 250)
  const network = `127.${byte()}.${byte()}`
  const hosts = Array.from({ length: nodes }, (_, at) => `${network}.${at + 1}`)
  for (const host of hosts) {
    const server = await listening(PORT, host)
    await new Promise((done) => server.close(done))
  }
  return hosts
}

/**
 * Starts `nodes` nodes of each system, and gives `use` the servers. Each has its `name`, `hosts`
 * and `pids`; the pids of each node as `processes`; and `execute(text, values)`, which asks the nodes in turn at QUORUM.
 * @param more Further settings, by the name of the system.
 */
async function withTableServers(flags, nodes, more, use) {
  const wanted = []
  for (const name of flags.systems.split(',')) {
    const peer = { cassio, cassandra }[name]
    if (peer === undefined) throw new Error(`--systems has cassio and cassandra, and not ${name}`)
    const lack = await peer.unavailable()
    if (lack !== undefined) throw new Error(`${name} is not available: ${lack}`)
    const settings = { ...(peer === cassio && OUR_SETTINGS), ...more[name] }
    const options = { sync: 'periodic', settings, port: PORT, heap: flags.heap }
    const hosts = await freeHosts(nodes)
    wanted.push({ name, peer, nodes, hosts, checkout: flags.repository, ...options })
  }
  return withServers(wanted, async (servers) => {
    const connections = []
    // A node with little memory is a child of its command.
    for (const server of servers) {
      server.processes = server.pids.map((pid) => [pid, ...[nodeBelow(pid) ?? []].flat()])
      server.pids = server.processes.flat()
    }
    try {
      for (const server of servers) await connect(server, connections)
      return await use(servers)
    } finally {
      for (const connection of connections) connection.close()
    }
  })
}

async function connect(server, all) {
  const { hosts } = server
  const { CqlConnection } = loadClient()
  const ports = nodePorts()
  const options = { level: CqlLevel.QUORUM, timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS }
  const own = await Promise.all(
    hosts.map((host) => CqlConnection.open(ports, { host, port: PORT }, options)),
  )
  all.push(...own)
  const replication = `{'class': 'SimpleStrategy', 'replication_factor': ${Math.min(3, own.length)}}`
  await own[0].query(`CREATE KEYSPACE IF NOT EXISTS ${KEYSPACE} WITH replication = ${replication}`)
  let next = 0
  // Like most drivers, this client sends timestamps, and keeps the metadata of results.
  let timestamp = 0n
  server.execute = (text, values, level = CqlLevel.QUORUM) => {
    const now = BigInt(Date.now() * 1_000)
    timestamp = now > timestamp ? now : timestamp + 1n
    const statement = { level, timestamp, skipsMetadata: true, pageSize: 5_000 }
    return own[next++ % own.length].execute(text, values, statement)
  }
  server.createTable = async (definition) => {
    await own[0].query(`CREATE TABLE ${KEYSPACE}.${definition}`)
    // Cassandra's other nodes learn of a table a moment later.
    const versionAt = async (connection) =>
      (await connection.query('SELECT schema_version FROM system.local')).rows[0][0].toString('hex')
    while (new Set(await Promise.all(own.map(versionAt))).size > 1) {
      await new Promise((resolve) => setTimeout(resolve, 200))
    }
  }
}

module.exports = { KEYSPACE, SERVER_FLAGS, withTableServers }
