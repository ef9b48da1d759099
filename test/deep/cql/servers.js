/**
 * Starts real nodes, or a Cassandra, for outside programs. Nodes have one port on 127.0.0.1,
 * 127.0.0.2 and so on, since some drivers use only one node of each IP address.
 *
 * Both kinds of server have `name`, `hosts`, `port`, `addresses`, `datacenter` and `stop()`.
 */
const { mkdtempSync, readFileSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')
const { freePorts, stop } = require('../../../bench/common/processes')
const cassandraPeer = require('../../../bench/peers/cassandra')
const { launch, logTail } = require('../../../bench/peers/launch')
const { QUICK_JAVA, outputOf } = require('./programs')

const CASSIO = join(__dirname, '../../../packages/cli/bin/cassio.js')
/** What has not happened after this time will not happen, even on a busy machine. */
const PATIENCE_MS = 120_000

/** Waits until `isTrue` returns true. */
async function until(what, isTrue, patienceMs = PATIENCE_MS) {
  const endMs = performance.now() + patienceMs
  while (!(await isTrue())) {
    if (performance.now() > endMs) throw new Error(`not within ${patienceMs} ms: ${what}`)
    await pause(100)
  }
}

/** Waits until a node's log has more lines that say `formed` than `before`. */
function untilFormed(child, before = 0) {
  return until(`${child.logPath} says formed`, () => {
    if (child.exitCode !== null) throw new Error(`a node has ended:\n${logTail(child)}`)
    return timesFormed(child) > before
  })
}

const timesFormed = ({ logPath }) =>
  readFileSync(logPath, 'utf8').split('"type":"formed"').length - 1

/**
 * Starts a cluster of the built command, with its data and logs in a new folder of `directory`.
 *
 * @param options The number of `nodes`; a fixed `port`; further `flags`; and a `secret`, which is
 *   the password of the user `default`.
 * @returns a server that also has `directory`, `children`, `kill(i)`, `restart(i)`, and
 *   `cassio(args, options)`, which runs the command against the cluster and returns its output.
 */
async function startNodes(directory, { nodes = 1, port: fixedPort, flags = [], secret } = {}) {
  const home = mkdtempSync(join(directory, 'nodes-'))
  const hosts = Array.from({ length: nodes }, (_, i) => `127.0.0.${i + 1}`)
  const port = fixedPort ?? (await freePorts(1, hosts))[0]
  const addresses = hosts.map((host) => `${host}:${port}`)
  const secretFile = secret === undefined ? undefined : join(home, 'secret')
  const login = secretFile === undefined ? [] : ['--secret-file', secretFile]
  if (secretFile !== undefined) writeFileSync(secretFile, secret, { mode: 0o600 })
  // The caller's variables must not set options of the nodes, or send their traces elsewhere.
  const unset = Object.keys(process.env).filter((name) => /^(CASSIO|OTEL)_/.test(name))
  const env = Object.fromEntries(unset.map((name) => [name, undefined]))
  const children = addresses.map((address, i) => {
    const args = [CASSIO, 'node', '--listen', address, '--members', addresses.join()]
    args.push('--data', join(home, `${i}`), '--nodes-on-machine', `${nodes}`, ...login, ...flags)
    return launch(`node-${i}`, process.execPath, args, { directory: home, env })
  })
  const server = {
    name: 'Cassiopeia',
    ...{ hosts, port, addresses, datacenter: 'dc1', directory: home, secretFile, children },
    cassio: (args, options) =>
      outputOf(process.execPath, [CASSIO, ...args, ...login], {
        ...options,
        env: { CASSIO_CONTACT: addresses.join(), CASSIO_TIMEOUT_MS: '60000' },
      }),
    kill: (i) => stop(children[i], 'SIGKILL'),
    async restart(i) {
      const before = timesFormed(children[i])
      children[i] = children[i].launchAgain()
      await untilFormed(children[i], before)
    },
    stop: () => Promise.all(children.map((child) => stop(child, 'SIGKILL'))),
  }
  await Promise.all(children.map((child) => untilFormed(child)))
  return server
}

/** Whether `startCassandra` can work on this machine. */
async function hasCassandra() {
  if (process.env.CASSIO_TEST_CASSANDRA !== undefined) return true
  return (await cassandraPeer.unavailable()) === undefined
}

/**
 * Starts a Cassandra. In place of a single node without a login it uses the one at
 * `CASSIO_TEST_CASSANDRA=HOST:PORT`, unless that has another port than the fixed `port`.
 *
 * @param options The number of `nodes`; a fixed `port`; further `settings` of cassandra.yaml; the
 *   `credentials` that those require; and `java`, the options of Java, whose default suits a short run.
 * @returns a server that also has `kill(i)`, if it was started here.
 */
async function startCassandra(directory, options = {}) {
  const { nodes = 1, port, settings, credentials, java = QUICK_JAVA } = options
  const given = nodes === 1 && !credentials ? process.env.CASSIO_TEST_CASSANDRA : undefined
  const peer =
    given !== undefined && (port === undefined || given.endsWith(`:${port}`))
      ? { addresses: [given], stop: async () => {} }
      : await cassandraPeer.start({
          nodes,
          directory: mkdtempSync(join(directory, 'cassandra-')),
          port,
          credentials,
          settings: { num_tokens: 1, auto_snapshot: false, ...settings },
          // Without the syncs, a change of the schema takes milliseconds instead of a second.
          javaOptions: [...java, '-Dcassandra.unsafesystem=true'],
        })
  const { addresses } = peer
  return {
    name: 'Cassandra',
    hosts: addresses.map((address) => address.split(':')[0]),
    port: Number(addresses[0].split(':')[1]),
    addresses,
    datacenter: 'datacenter1',
    kill: (i) => stop(peer.children()[i], 'SIGKILL'),
    stop: peer.stop,
  }
}

/** Gives a server that is starting to `use`, and stops the server afterwards. */
async function withServer(starting, use) {
  const server = await starting
  try {
    return await use(server)
  } finally {
    await server.stop()
  }
}

/** Runs statements on the first node of a server that needs no login. @returns the last rows. */
async function execute({ hosts, port, datacenter }, ...statements) {
  const { Client } = require('cassandra-driver')
  const client = new Client({
    contactPoints: [hosts[0]],
    localDataCenter: datacenter,
    protocolOptions: { port },
    socketOptions: { readTimeout: PATIENCE_MS },
    isMetadataSyncEnabled: false,
  })
  try {
    let rows
    for (const statement of statements) ({ rows } = await client.execute(statement))
    return rows
  } finally {
    await client.shutdown()
  }
}

module.exports = { CASSIO, execute, hasCassandra, startCassandra, startNodes, until, withServer }
