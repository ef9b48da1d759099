/**
 * Runs the tests of gocql, the driver for Go, against Cassandra, one node and three nodes.
 *
 *   node test/deep/cql/gocql.js [PATTERN]
 */
const { once } = require('node:events')
const { createServer } = require('node:net')
const { join } = require('node:path')
const { folderOf, outputOf } = require('./programs')
const { startCassandra, startNodes, withServer } = require('./servers')
const { compare, runGoTests, runSuite } = require('./suite')

const TAGS = ['cassandra', 'integration']
/** These tests would start a container, or dial addresses at which the run has no server. */
const NEVER_RUN = ['TestDocker', 'TestCreateSessionTimeout', 'TestInvalidPeerEntry']
/** Cassandra has these features off by default. With them it passes as many tests as it can. */
const SETTINGS = { materialized_views_enabled: true, user_defined_functions_enabled: true }

/** What each test needs that only Cassandra passes. The manual lists all of it as left out. */
const REASONS = Object.fromEntries(
  Object.entries({
    'user-defined functions': [
      ...['TestAggregateMetadata', 'TestFunctionMetadata', 'TestKeyspaceMetadata'],
      ...['TestSchemaEvents', 'TestUDF'],
    ],
    'types that name a Java class': ['TestLexicalUUIDType'],
    'traces in system_traces': ['TestTracing'],
  }).flatMap(([reason, names]) => names.map((name) => [name, reason])),
)

const programOf = (tag) => join(folderOf('gocql'), `gocql-${tag}.test`)

function run(tag, names, addresses) {
  const flags = {
    cluster: addresses.join(),
    clusterSize: addresses.length,
    rf: addresses.length,
    proto: 4,
    autowait: addresses.length > 1 ? '2s' : 0,
    'gocql.cversion': '5.0.9',
    'gocql.timeout': '60s',
  }
  const args = Object.entries(flags).map(([name, value]) => `-${name}=${value}`)
  const cwd = join(folderOf('gocql'), 'source')
  return runGoTests(programOf(tag), names, { args, cwd, timeoutMs: 5 * 60_000 })
}

/**
 * The programs also have unit tests, which would flatter any server. This function runs each test
 * against a port that closes all connections, and returns the names of the tests that connect.
 */
async function findServerTests(tag, pattern) {
  const listed = await outputOf(programOf(tag), [`-test.list=${pattern}`])
  const names = listed.split('\n').filter((it) => it.startsWith('Test') && !NEVER_RUN.includes(it))
  const connecting = new Set()
  for (const name of names) {
    const listener = createServer((socket) => {
      connecting.add(name)
      socket.destroy()
    })
    await once(listener.listen(0, '127.0.0.1'), 'listening')
    await run(tag, [name], [`127.0.0.1:${listener.address().port}`])
    listener.close()
  }
  const others = names.length - connecting.size
  console.log(`tag ${tag}: ${connecting.size} tests use a server, and ${others} do not`)
  return [...connecting]
}

runSuite('gocql', ['gocql', 'cassandra'], async (directory) => {
  const tests = []
  for (const tag of TAGS) tests.push([tag, await findServerTests(tag, process.argv[2] ?? '.')])
  const runAll = async ({ addresses }) => {
    const outcomes = []
    for (const [tag, names] of tests) outcomes.push(...(await run(tag, names, addresses)))
    // A test fails with any of its subtests, and some tests have dozens of them.
    return new Map(outcomes.filter(([name]) => !name.includes('/')).map(withSubtests(outcomes)))
  }
  const cassandra = await withServer(startCassandra(directory, { settings: SETTINGS }), runAll)
  for (const nodes of [1, 3]) {
    const ours = await withServer(startNodes(directory, { nodes }), runAll)
    compare(`gocql on ${nodes === 1 ? 'one node' : 'three nodes'}`, {
      cassandra,
      ours,
      reasons: REASONS,
    })
  }
})

/** Returns a function that adds the output of a test's failed subtests to the test's outcome. */
function withSubtests(outcomes) {
  return ([name, { verdict, output }]) => {
    const failed = outcomes.filter(
      ([sub, it]) => sub.startsWith(`${name}/`) && it.verdict === 'FAIL',
    )
    return [name, { verdict, output: output + failed.map(([, it]) => it.output).join('') }]
  }
}
