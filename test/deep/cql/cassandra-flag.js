/**
 * Tests `--cassandra` of `cassio cluster start`, `cassio node` and `startCluster` on the real port,
 * with all loopback addresses, and then with only 127.0.0.1, as on macOS.
 *
 *   node test/deep/cql/cassandra-flag.js
 */
const { deepEqual, match, rejects } = require('node:assert/strict')
const { once } = require('node:events')
const { rmSync } = require('node:fs')
const { join } = require('node:path')
const { startCluster } = require('@cassiopeia/server')
const { Client } = require('cassandra-driver')
const { CASSIO, cluster, runInOwnNetwork } = require('./own-network')
const { outputOf, runProgram, startProgram } = require('./programs')
const { until } = require('./servers')

const onHosts = (...hosts) => hosts.map((host) => `127.0.0.${host}:9042`)
const onPorts = (...ports) => ports.map((port) => `127.0.0.1:${port}`)

const cassio = async (cwd, ...args) =>
  (await runProgram(process.execPath, [CASSIO, ...args], { cwd })).output

/** Checks the nodes that a driver with the usual settings finds. */
async function expectNodes(title, addresses) {
  const client = new Client({ contactPoints: ['127.0.0.1'], localDataCenter: 'datacenter1' })
  await client.connect()
  const found = client.hosts.values().map(({ address, datacenter }) => `${address} ${datacenter}`)
  await client.shutdown()
  deepEqual(
    found.sort(),
    addresses.map((address) => `${address} datacenter1`),
  )
  console.log(`passed: ${title}`)
}

async function testLocalCluster(cwd) {
  await cluster(cwd, 'start', '--cassandra', '--detach', '--nodes', '2')
  await expectNodes('cluster start', onHosts(1, 2))
  match(
    await cassio(cwd, 'cluster', 'start', '--cassandra', '--data', 'other'),
    /127.0.0.2:9042 are in use/,
  )
  await rejects(startCluster({ cassandra: true }), { code: 'CASSIO_ADDRESS_IN_USE' })
  await cassio(cwd, 'set', 'pet', 'Momo')
  deepEqual((await cluster(cwd, 'add')).added, onHosts(3))
  match(await cassio(cwd, 'cluster', 'remove', '9042'), /Its nodes are 127.0.0.1:9042, /)
  match(await cassio(cwd, 'cluster', 'remove', '127.0.0.1:9042'), /give them 127.0.0.2:9042/)
  deepEqual((await cluster(cwd, 'add')).addresses, onHosts(1, 2, 3))
  await cluster(cwd, 'remove', '127.0.0.2:9042')
  await cluster(cwd, 'stop')
  rmSync(join(cwd, 'data/cluster.json'))
  await cluster(cwd, 'start', '--detach')
  deepEqual(
    (await cluster(cwd, 'status')).nodes.map(({ address }) => address),
    onHosts(1, 3),
  )
  match(await cassio(cwd, 'get', 'pet'), /Momo/)
  await expectNodes('add, remove, and a restart without the flag', onHosts(1, 3))
  await cluster(cwd, 'stop')
}

async function testNodes(cwd) {
  const nodes = []
  for (const flags of [[], ['--join', '127.0.0.1:9042']]) {
    const output = []
    const args = [CASSIO, 'node', '--cassandra', '--data', `node-${nodes.length}`, ...flags]
    nodes.push(startProgram(process.execPath, args, { cwd, onOutput: (text) => output.push(text) }))
    await until('the node has a cluster', () => output.join('').includes('"formed"'))
  }
  await expectNodes('cassio node, alone and joining', onHosts(1, 2))
  for (const node of nodes) node.kill('SIGKILL')
  await Promise.all(nodes.map((node) => node.finished))
}

async function testStartCluster() {
  const started = await startCluster({ cassandra: true, nodes: 2, node: { partitionBits: 10 } })
  await started.add()
  await started.stop(1)
  await started.restart(1)
  await expectNodes('startCluster', onHosts(1, 2, 3))
  await started.close()
}

async function testWithOneAddress(cwd) {
  await outputOf('ip', ['address', 'delete', '127.0.0.1/8', 'dev', 'lo'])
  await outputOf('ip', ['address', 'add', '127.0.0.1/32', 'dev', 'lo'])
  match(await cassio(cwd, 'cluster', 'start'), /127.0.0.3, which this system lacks.*ifconfig/s)
  rmSync(join(cwd, 'data'), { recursive: true })
  const flags = ['--cassandra', '--detach', '--nodes', '2']
  match(await cassio(cwd, 'cluster', 'start', ...flags), /lacks the address 127.0.0.2/)
  deepEqual((await cluster(cwd, 'add')).addresses, onPorts(9042, 9043, 9044))
  await expectNodes('cluster start with one address', onHosts(1))
  await cluster(cwd, 'stop')

  const warned = once(process, 'warning')
  const started = await startCluster({ cassandra: true, nodes: 2 })
  deepEqual(started.contactPoints, onPorts(9042, 9043))
  match(String(await warned), /lacks the address 127.0.0.2/)
  await expectNodes('startCluster with one address', onHosts(1))
  await started.close()
}

runInOwnNetwork('cassandra-flag', [], async (directory) => {
  await testLocalCluster(directory)
  await testNodes(directory)
  await testStartCluster()
  await testWithOneAddress(directory)
})
