/**
 * Runs the drivers for Java, Go, Python, Node and Rust, and cqlsh, against three nodes that need
 * TLS and a password.
 *
 *   node test/deep/cql/drivers.js [cqlsh|java|go|python|node|rust …]
 *
 * Each driver has a program in `drivers/`, whose arguments are the port and the file of the CA.
 * All programs follow these steps, and after each they print `waiting` and read a line:
 *
 * 1. With each version and compression that they have, they write and read the lines of
 *    `values.txt`, many at a time.
 *    Then they write keys to `spread.keys`, which has one replica, and print `route KEY HOST`.
 * 2. The third node is killed. They go on writing and reading `safe.keys` at QUORUM.
 * 3. The node has started again. They must come to use it.
 *
 * Routing is right if the keys that were sent to the third node are those that are lost with it.
 */
const assert = require('node:assert/strict')
const { createHash } = require('node:crypto')
const { copyFileSync, writeFileSync } = require('node:fs')
const { homedir } = require('node:os')
const { join } = require('node:path')
const { Client, types } = require('cassandra-driver')
const { QUICK_JAVA, folderOf, outputOf, runProgram, startProgram } = require('./programs')
const { startNodes, until, withServer } = require('./servers')
const { runSuite } = require('./suite')

const SECRET = 'known to these three nodes'
const USER = 'app'
const KEYS = 60
/** The highest version of the protocol. The drivers' programs find it in their environment. */
const VERSION_MAX = 5
const compressorOf = (name) => join(folderOf('compressors'), name)
const sourceOf = (name) => join(__dirname, 'drivers', name)

/** What each driver needs of `install.sh`. */
const NEEDS = {
  cqlsh: ['cqlsh', 'compressors'],
  java: ['java_driver', 'compressors'],
  go: ['gocql'],
  python: ['cqlsh', 'compressors'],
  rust: ['rust_driver'],
}

/** For each driver, a function that returns the command line of its program. */
const PROGRAMS = {
  java: () => {
    const jars = `${join(folderOf('java_driver'), 'jars/*')}:${compressorOf('jars/*')}`
    const quiet = '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn'
    return ['java', ...QUICK_JAVA, quiet, '-cp', jars, sourceOf('JavaDriver.java')]
  },
  async go(directory) {
    const program = join(directory, 'go-driver')
    // The installer has left gocql's dependencies in Go's caches.
    const env = { HOME: homedir(), GOPROXY: 'off', GOTOOLCHAIN: 'local', CGO_ENABLED: '0' }
    for (const name of ['GOCACHE', 'GOMODCACHE', 'GOPATH']) env[name] = process.env[name]
    const cwd = join(folderOf('gocql'), 'source')
    await outputOf('go', ['build', '-o', program, sourceOf('go-driver.go')], { cwd, env })
    return [program]
  },
  python: () => [join(folderOf('cqlsh'), 'bin/python'), '-u', sourceOf('python-driver.py')],
  node: () => [process.execPath, sourceOf('node-driver.js')],
  async rust() {
    const cwd = folderOf('rust_driver')
    const { CARGO_HOME, RUSTUP_HOME } = process.env
    const env = { HOME: homedir(), CARGO_HOME, RUSTUP_HOME }
    copyFileSync(sourceOf('rust/main.rs'), join(cwd, 'main.rs'))
    await outputOf('cargo', ['build', '--offline'], { cwd, env })
    return [join(cwd, 'target/debug/rust-driver')]
  },
}

/** Texts that compress well and texts that do not, from one byte to several segments. */
function valueLines() {
  const noise = createHash('shake256', { outputLength: 300_000 }).digest('base64')
  const prose = Array.from({ length: 30_000 }, (_, i) => `row ${i} of many, `).join('')
  const sizes = [1, 20, 300, 1_000, 1_100, 5_000, 70_000, 131_020, 300_000]
  return sizes.flatMap((size) => [noise.slice(0, size), prose.slice(0, size)])
}

/** Creates the keyspaces, the tables and a user. @returns the user's password. */
async function prepare(server, root) {
  const password = (await server.cassio(['users', 'add', USER])).trim()
  for (const [keyspace, factor] of Object.entries({ spread: 1, safe: 3 })) {
    const replication = `{'class': 'NetworkTopologyStrategy', 'dc1': ${factor}}`
    await root.execute(`CREATE KEYSPACE ${keyspace} WITH replication = ${replication}`)
    await root.execute(`CREATE TABLE ${keyspace}.keys (key int PRIMARY KEY, value text)`)
    for (const kind of ['read-table', 'write-table', 'schema']) {
      await server.cassio(['grant', USER, kind, '', '--keyspace', keyspace])
    }
  }
  return password
}

async function checkCqlsh({ port }, { directory, caFile, password }) {
  const cqlsh = (given, input, flags = [], PYTHONPATH = '') =>
    runProgram(
      join(folderOf('cqlsh'), 'bin/cqlsh'),
      [...flags, '--ssl', '-u', USER, '-p', given, '--request-timeout=60', '127.0.0.1', `${port}`],
      { cwd: directory, env: { SSL_CERTFILE: caFile, PYTHONPATH }, input },
    )
  const { code, output } = await cqlsh(
    password,
    `USE safe; CREATE TABLE shell (id int PRIMARY KEY, tags set<text>);
     INSERT INTO shell (id, tags) VALUES (1, {'b', 'a'});
     COPY shell TO 'shell.csv' WITH NUMPROCESSES = 1;
     TRUNCATE shell;
     COPY shell FROM 'shell.csv' WITH NUMPROCESSES = 1;
     CONSISTENCY ALL;
     SELECT * FROM shell;
     DESCRIBE TABLE shell;\n`,
  )
  assert.equal(code, 0, output)
  assert.match(output, / 1 \| \{'a', 'b'\}/)
  assert.match(output, /CREATE TABLE safe\.shell \(\n {4}id int PRIMARY KEY,/)
  console.log('passed: cqlsh: statements, COPY in both directions, DESCRIBE')
  assert.match((await cqlsh('wrong', '')).output, /password are incorrect/)
  console.log('passed: cqlsh: a wrong password is refused')
  // cqlsh has no option for compression. Its driver uses the library that it finds.
  for (let version = 3; version <= VERSION_MAX; version += 1) {
    for (const name of version < 5 ? ['none', 'lz4', 'snappy'] : ['none', 'lz4']) {
      const value = `${name}${version}`.repeat(1_000)
      const input = `SHOW VERSION; CONSISTENCY QUORUM;
        INSERT INTO safe.keys (key, value) VALUES (9000, '${value}');
        SELECT value FROM safe.keys WHERE key = 9000;\n`
      const flags = version < VERSION_MAX ? [`--protocol-version=${version}`] : []
      const shown = (await cqlsh(password, input, flags, compressorOf(name))).output
      assert.ok(shown.includes(`protocol v${version}`) && shown.includes(` ${value}\n`), shown)
      console.log(`passed: cqlsh: version ${version}, compression ${name}`)
    }
  }
}

/** Starts a driver's program. `nextStep()` resolves once the program waits again. */
function startDriver(name, [command, ...args], options) {
  let output = ''
  const onOutput = (text) => {
    output += text
  }
  const child = startProgram(command, args, { ...options, onOutput })
  const passed = () => [...output.matchAll(/^passed: (.*)\n/gm)]
  let steps = 0
  let printed = 0
  return {
    name,
    linesLike: (pattern) => [...output.matchAll(pattern)],
    async nextStep() {
      if (steps++ > 0) child.stdin.write('\n')
      while (output.split('waiting\n').length <= steps) {
        await until(`${name} passes a check`, () => {
          if (child.exitCode !== null) throw new Error(`${name} has ended`)
          return passed().length > printed || output.split('waiting\n').length > steps
        }).catch(({ message }) => assert.fail(`${message}:\n${output.slice(-2_000)}`))
        for (const [, check] of passed().slice(printed)) console.log(`passed: ${name}: ${check}`)
        printed = passed().length
      }
    },
  }
}

async function findLostKeys(root) {
  const lost = []
  for (let key = 0; key < KEYS; key += 1) {
    try {
      const { rows } = await root.execute(`SELECT key FROM spread.keys WHERE key = ${key}`)
      assert.equal(rows.length, 1)
    } catch (error) {
      const codes = Object.values(error.innerErrors ?? { error }).map(({ code }) => code)
      const { unavailableException, readTimeout } = types.responseErrorCodes
      if (!codes.includes(unavailableException) && !codes.includes(readTimeout)) throw error
      lost.push(key)
    }
  }
  return lost
}

async function checkDrivers(server, directory, names) {
  const { port, hosts } = server
  const caFile = join(directory, 'ca.pem')
  const ca = await outputOf(process.execPath, [
    join(__dirname, '../../../packages/cli/bin/cassio.js'),
    ...['cert', 'ca', '--secret-file', server.secretFile],
  ])
  writeFileSync(caFile, ca)
  const root = new Client({
    contactPoints: [hosts[0]],
    localDataCenter: 'dc1',
    protocolOptions: { port },
    credentials: { username: 'default', password: SECRET },
    sslOptions: { ca },
  })
  const password = await prepare(server, root)
  if (names.includes('cqlsh')) await checkCqlsh(server, { directory, caFile, password })

  writeFileSync(join(directory, 'values.txt'), valueLines().join('\n'))
  const PYTHONPATH = ['lz4', 'snappy'].map(compressorOf).join(':')
  const env = { PASSWORD: password, VERSION_MAX, PYTHONPATH }
  const drivers = []
  for (const name of names.filter((each) => each !== 'cqlsh')) {
    const command = [...(await PROGRAMS[name](directory)), `${port}`, caFile]
    drivers.push(startDriver(name, command, { cwd: directory, env }))
    await drivers.at(-1).nextStep()
  }
  if (drivers.length === 0) return
  await server.kill(2)
  await Promise.all(drivers.map((driver) => driver.nextStep()))
  const lost = await findLostKeys(root)
  assert.ok(lost.length > 0 && lost.length < KEYS)
  await server.restart(2)
  await Promise.all(drivers.map((driver) => driver.nextStep()))

  for (const { name, linesLike } of drivers) {
    // Java's driver warns of all that it does not expect of a server.
    assert.deepEqual(linesLike(/^.* WARN .*(?:[Tt]oken|[Ss]chema|peer).*$/gm).flat(), [])
    const routes = linesLike(/^route (\d+) (\S+)$/gm)
    const sent = routes.filter(([, , host]) => host === hosts[2]).map(([, key]) => Number(key))
    assert.deepEqual(sent, lost, `the keys that ${name} has sent to the third node`)
    console.log(`passed: ${name}: statements go to the replica of their key`)
  }
}

const given = process.argv.slice(2).filter((name) => !name.startsWith('--'))
const names = given.length > 0 ? given : ['cqlsh', ...Object.keys(PROGRAMS)]
const needs = new Set(names.flatMap((name) => NEEDS[name] ?? []))

runSuite('drivers', needs, (directory) => {
  const options = { nodes: 3, secret: SECRET, flags: ['--tls', 'required'] }
  return withServer(startNodes(directory, options), (it) => checkDrivers(it, directory, names))
})
