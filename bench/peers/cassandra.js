const { existsSync, mkdirSync, writeFileSync } = require('node:fs')
const { homedir } = require('node:os')
const { join } = require('node:path')
const { freePorts } = require('../common/processes')
const { launch, outputOf, running } = require('./launch')

const VERSION = '5.0.9'
const HEAP = '768M'
const CACHE = process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache')
/** Where `install.sh` puts the archives from Maven. */
const ARCHIVES = join(CACHE, `cassiopeia/cassandra-${VERSION}`)

/** What Cassandra reaches into on Java 17: the list of its own jvm17-server.options. */
const OPENED = [
  ...['java.io', 'java.lang', 'java.lang.reflect', 'java.math', 'java.net', 'java.nio'],
  ...['java.util', 'java.util.concurrent', 'java.util.concurrent.atomic', 'jdk.internal.misc'],
  ...['jdk.internal.ref', 'jdk.internal.reflect', 'jdk.internal.math', 'jdk.internal.module'],
  ...['jdk.internal.util.jar', 'sun.nio.ch'],
].map((name) => `java.base/${name}`)
const EXPORTED = [
  ...['java.management.rmi/com.sun.jmx.remote.internal.rmi', 'java.rmi/sun.rmi.registry'],
  ...['java.rmi/sun.rmi.server', 'java.rmi/sun.rmi.transport.tcp', 'java.sql/java.sql'],
  'jdk.management/com.sun.management.internal',
  'jdk.unsupported/sun.misc',
]
const ACCESS = [
  ...OPENED.flatMap((name) => ['--add-opens', `${name}=ALL-UNNAMED`]),
  ...[...OPENED, ...EXPORTED].flatMap((name) => ['--add-exports', `${name}=ALL-UNNAMED`]),
]

/** Without this it would log every detail. */
const LOGGING = `<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d %level %msg%n</pattern></encoder>
  </appender>
  <root level="WARN"><appender-ref ref="OUT" /></root>
</configuration>
`

/**
 * Apache Cassandra 5, each node on a loopback address of its own, as they must share their ports.
 * Its commit log is as it comes: synced each 10 s, writes acknowledged before that.
 */
module.exports = {
  name: 'cassandra',
  createTable,

  async unavailable() {
    if (process.platform !== 'linux') return 'it needs 127.0.0.2 and 127.0.0.3, as on Linux'
    if ((await outputOf('java', ['-version'])) === undefined) return 'bench/peers/install.sh'
    return existsSync(ARCHIVES) ? undefined : 'bench/peers/install.sh'
  },

  /**
   * Callers may give `hosts`, `port`, `heap`, `javaOptions`, `settings` of cassandra.yaml, and the
   * `credentials` that those require.
   */
  async start({ nodes, directory, cpus, port, settings, ...given }) {
    const { javaOptions = ['-XX:+UseG1GC'], heap = HEAP } = given
    const hosts = given.hosts ?? Array.from({ length: nodes }, (_, i) => `127.0.0.${i + 1}`)
    const logging = join(directory, 'logback.xml')
    writeFileSync(logging, LOGGING)
    const [freePort, peerPort] = await freePorts(2, hosts)
    const clientPort = port ?? freePort
    const children = hosts.map((host, i) => {
      const home = join(directory, String(i))
      mkdirSync(home)
      const configuration = join(home, 'cassandra.yaml')
      writeFileSync(configuration, configurationOf({ hosts, host, clientPort, peerPort, settings }))
      const properties = {
        'cassandra.config': `file://${configuration}`,
        'cassandra.storagedir': home,
        'logback.configurationFile': logging,
        'cassandra.ring_delay_ms': '0',
        'cassandra.skip_wait_for_gossip_to_settle': '0',
        'java.awt.headless': 'true',
      }
      return launch(
        `cassandra-${i}`,
        'java',
        [
          ...[`-Xms${heap}`, `-Xmx${heap}`, ...javaOptions, '-Xss256k', ...ACCESS],
          ...Object.entries(properties).map(([name, value]) => `-D${name}=${value}`),
          ...['-cp', join(ARCHIVES, '*'), 'org.apache.cassandra.service.CassandraDaemon'],
        ],
        { cpus, directory, cwd: home },
      )
    })
    const addresses = hosts.map((host) => `${host}:${clientPort}`)
    return running(children, () => createTable(addresses, given.credentials), {
      version: VERSION,
      settings: `commit log periodic (10 s), RF ${Math.min(nodes, 3)}, heap ${heap}, otherwise defaults`,
      addresses,
    })
  },
}

/** JSON is YAML too. */
function configurationOf({ hosts, host, clientPort, peerPort, settings }) {
  return JSON.stringify({
    cluster_name: 'bench',
    num_tokens: 16,
    partitioner: 'org.apache.cassandra.dht.Murmur3Partitioner',
    endpoint_snitch: 'SimpleSnitch',
    auto_bootstrap: false,
    commitlog_sync: 'periodic',
    commitlog_sync_period: '10000ms',
    // As long as the other clients wait: a busy machine is to make it slow, not fail.
    read_request_timeout: '30s',
    range_request_timeout: '30s',
    write_request_timeout: '30s',
    listen_address: host,
    rpc_address: host,
    storage_port: peerPort,
    native_transport_port: clientPort,
    seed_provider: [
      {
        class_name: 'org.apache.cassandra.locator.SimpleSeedProvider',
        parameters: [{ seeds: hosts.map((each) => `${each}:${peerPort}`).join(',') }],
      },
    ],
    ...settings,
  })
}

async function createTable(addresses, credentials) {
  const { Client } = require('cassandra-driver')
  const client = new Client({
    contactPoints: addresses,
    credentials,
    localDataCenter: 'datacenter1',
    // Or it would look for the other nodes at 9042.
    protocolOptions: { port: Number(addresses[0].split(':')[1]) },
  })
  try {
    await client.connect()
    const up = client.getState().getConnectedHosts().length
    if (up < addresses.length) throw new Error(`${up} nodes are up`)
    const replication = `{ 'class': 'SimpleStrategy', 'replication_factor': ${Math.min(up, 3)} }`
    await client.execute(`CREATE KEYSPACE IF NOT EXISTS bench WITH replication = ${replication}`)
    await client.execute(
      'CREATE TABLE IF NOT EXISTS bench.cells (key text PRIMARY KEY, value text)',
    )
  } finally {
    await client.shutdown()
  }
}
