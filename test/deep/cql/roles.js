/**
 * Compares the statements on roles with a Cassandra that requires a login. Then Node's driver
 * changes roles on three nodes, while each node in turn is killed.
 *
 *   node test/deep/cql/roles.js
 *   node test/deep/cql/roles.js --record     only writes Cassandra's answers into roles/cases.txt
 */
const assert = require('node:assert/strict')
const cql = require('@cassiopeia/cql')
const { nodePorts } = require('@cassiopeia/env')
const { Client, errors, types } = require('cassandra-driver')
const { QUICK_JAVA } = require('./programs')
const { record, runCases } = require('./roles/cases')
const { startCassandra, startNodes, until, withServer } = require('./servers')
const { fail, runSuite } = require('./suite')

const ROOT = { username: 'default', password: 'the secret of the nodes of this test' }
const CASSANDRA = {
  credentials: { username: 'cassandra', password: 'cassandra' },
  settings: {
    authenticator: 'PasswordAuthenticator',
    authorizer: 'CassandraAuthorizer',
    materialized_views_enabled: true,
    // Without its caches, Cassandra too enforces a change immediately.
    ...{ roles_validity: '0ms', permissions_validity: '0ms', credentials_validity: '0ms' },
  },
  java: [
    ...QUICK_JAVA,
    '-Dcassandra.superuser_setup_delay_ms=0',
    '-Dcassandra.auth_bcrypt_gensalt_log2_rounds=4',
    '-Dcassandra.role_password_update_min_interval_in_ms=0',
  ],
}
const WRITERS = 4

function connect({ hosts, port }, login, index = 0) {
  const options = { ...login, timeoutMs: 60_000, connectTimeoutMs: 60_000 }
  return cql.loadClient().CqlConnection.open(nodePorts(), { host: hosts[index], port }, options)
}

function report(results, side) {
  for (const { name, answer, [side]: expected } of results) {
    if (answer !== expected) fail(`${side}: ${name}`, `expected ${expected}\nbut got  ${answer}`)
    else if (side === 'ours') console.log(`passed: ${name}`)
  }
}

/** Every acknowledged grant and revocation must hold on all nodes afterwards, and none by half. */
async function changeWhileKilling(nodes) {
  const driver = new Client({
    contactPoints: nodes.hosts,
    localDataCenter: nodes.datacenter,
    protocolOptions: { port: nodes.port },
    credentials: ROOT,
  })
  const counts = { acknowledged: 0, failed: 0 }
  const change = (text) =>
    until(text, async () => {
      const error = await driver.execute(text).then(
        () => undefined,
        (thrown) => thrown,
      )
      const isRefusal =
        error instanceof errors.ResponseError && error.code >= types.responseErrorCodes.syntaxError
      // An earlier attempt may have granted the role.
      if (isRefusal && !error.message.includes('is a member of')) throw error
      counts[error === undefined ? 'acknowledged' : 'failed'] += 1
      return error === undefined || isRefusal
    })
  await change("CREATE ROLE member WITH LOGIN = true AND PASSWORD = 'member'")
  const expected = []
  const addRole = async (role, isRevoked) => {
    await change(`CREATE ROLE IF NOT EXISTS ${role}`)
    await change(`GRANT ALTER, SELECT, MODIFY ON shop.t TO ${role}`)
    await change(`GRANT ${role} TO member`)
    await change(
      isRevoked ? `REVOKE ALTER, MODIFY ON shop.t FROM ${role}` : `DROP ROLE IF EXISTS ${role}`,
    )
    if (isRevoked) expected.push(`${role} SELECT`)
  }
  for (const victim of nodes.hosts.keys()) {
    const writers = Array.from({ length: WRITERS }, async (_, writer) => {
      for (let turn = 0; turn < 4; turn++) {
        if (writer === 0 && turn === 1) await nodes.kill(victim)
        await addRole(`r_${victim}_${writer}_${turn}`, turn % 2 === 0)
      }
    })
    await Promise.all(writers)
    await nodes.restart(victim)
  }
  await until('all nodes confirm a change', async () => {
    const result = await driver.execute('DROP ROLE IF EXISTS nobody').catch(() => undefined)
    return result !== undefined && !result.info.warnings?.length
  })
  for (const index of nodes.hosts.keys()) {
    const member = await connect(nodes, { username: 'member', password: 'member' }, index)
    const rows = cql.loadClient().objectsOf(await member.query('LIST ALL OF member'))
    assert.deepEqual(
      rows.map((row) => `${row.role} ${row.permission}`),
      expected.sort(),
    )
    await assert.rejects(member.query('DELETE FROM shop.t WHERE k = 1'), /write-table/)
    member.close()
  }
  await driver.shutdown()
  console.log(`passed: changes while each node was killed: ${JSON.stringify(counts)}`)
}

runSuite('roles', ['cassandra'], async (directory) => {
  const theirs = await withServer(startCassandra(directory, CASSANDRA), (server) =>
    runCases(cql, CASSANDRA.credentials, (login) => connect(server, login)),
  )
  if (process.argv.includes('--record')) return record(theirs)
  report(theirs, 'cassandra')
  await withServer(startNodes(directory, { nodes: 3, secret: ROOT.password }), async (nodes) => {
    let opened = 0
    report(await runCases(cql, ROOT, (login) => connect(nodes, login, opened++ % 3)), 'ours')
    await changeWhileKilling(nodes)
  })
})
