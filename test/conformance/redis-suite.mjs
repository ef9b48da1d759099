/**
 * Runs Redis' own test suite against a node, as against a server that somebody else has started:
 *
 *   node test/conformance/redis-suite.mjs SOURCE [--file unit/type/list] [--quick] [--keyspaces] [--failures] [--json]
 *
 * SOURCE is the folder of Redis 7.0's sources (`apt-get source redis`). It needs `tclsh` and the build. Each file runs by
 * itself; a test that hangs counts as failed, and its file runs again without it. `--quick` leaves out what Redis calls slow.
 * With `--keyspaces` the suite works in its usual databases 9 to 11, and runs its tests of several databases.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { parseArgs, stripVTControlCharacters } from 'node:util'
import { CassioClient } from '@cassiopeia/client'

const ROOT = resolve(import.meta.dirname, '..', '..')
const HOST = '127.0.0.1'

/** Files with tests for any server. The others need servers that they start themselves, or test parts of Redis' inside. */
const FILES = `
  auth protocol keyspace scan info info-command type/string type/incr type/list type/list-2 type/list-3 type/set type/zset
  type/hash type/stream type/stream-cgroups sort expire other multi quit pubsub slowlog scripting introspection
  introspection-2 limits bitops bitfield geo hyperloglog lazyfree pause querybuf tracking networking violations
`
  .trim()
  .split(/\s+/)
  .map((name) => `unit/${name}`)

/** What tests need that only Redis itself has: DEBUG, replicas, eviction, its files, its statistics. */
const NEEDS = [
  'debug',
  'repl',
  'config-maxmemory',
  'config-resetstat',
  'latency',
  'pfdebug',
  'save',
]
const TAGS = ['local-process', ...NEEDS].map((need) => `-needs:${need}`).join(' ')
/** How a value lies in Redis' memory, and digests of that, are not compared. */
const OPTIONS = ['--ignore-encoding', '--ignore-digest', '--durable', '--clients', '1']
/** Without a test that ends. */
const SILENT_S = 60
const HANGS_MAX = 10
/** The highest number that the suite selects. */
const DATABASES = 12

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    file: { type: 'string', multiple: true, default: FILES },
    quick: { type: 'boolean', default: false },
    keyspaces: { type: 'boolean', default: false },
    failures: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
  },
})
if (positionals.length !== 1) {
  console.error(
    'usage: node test/conformance/redis-suite.mjs SOURCE [--file NAME] [--failures] [--json]',
  )
  process.exit(2)
}
const source = resolve(positionals[0])

async function freePort() {
  const server = createServer()
  await new Promise((done) => server.listen(0, HOST, done))
  const { port } = server.address()
  await new Promise((done) => server.close(done))
  return port
}

/** @returns its port and directory, and how to end it. */
async function startNode() {
  const port = await freePort()
  const address = `${HOST}:${port}`
  const directory = mkdtempSync(join(tmpdir(), 'cassio-redis-suite-'))
  const command = join(ROOT, 'packages', 'cli', 'bin', 'cassio.js')
  const options = ['--listen', address, '--members', address, '--data', directory, '--sync', 'none']
  // It is not about time.
  options.push('--resp-timeout-ms', '60000')
  const child = spawn(process.execPath, [command, 'node', ...options], {
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  const ended = new Promise((done) => child.on('exit', done))
  await new Promise((done, fail) => {
    child.stdout.on('data', (chunk) => chunk.includes('"formed"') && done())
    child.on('exit', () => fail(new Error('the node has ended: was it built?')))
  })
  const stop = async () => {
    child.kill('SIGKILL')
    await ended
    rmSync(directory, { recursive: true })
  }
  return { port, directory, stop }
}

async function createKeyspaces(port) {
  const client = new CassioClient({ contactPoints: [`${HOST}:${port}`] })
  try {
    await client.connect()
    for (let i = 1; i <= DATABASES; i += 1) await client.keyspaces.create(`db${i}`)
  } finally {
    await client.disconnect()
  }
}

/**
 * Tests of scripts run twice: as functions, which a node does not have, and with EVAL. As a
 * function, this test takes the error of FUNCTION LOAD for the first of two lines, and waits for
 * the second one for ever. `--skiptest` would leave out its run with EVAL, too.
 */
const READS_RAW = 'test {Script return recursive object} {'

/** @returns the name under which the suite finds a copy of a file in which that run fails. */
function withoutHang(file, directory) {
  const text = readFileSync(join(source, 'tests', `${file}.tcl`), 'latin1')
  if (!text.includes(READS_RAW)) return file
  const failing = `${READS_RAW} if {!$is_eval} { fail "functions are not supported" }`
  const copy = join(directory, 'copy')
  writeFileSync(`${copy}.tcl`, text.split(READS_RAW).join(failing), 'latin1')
  return relative(join(source, 'tests'), copy)
}

/** The suite's own process, while there is one. */
let suite

/** @returns all that the suite says of one file. */
async function run(port, file, skipped) {
  // Its two processes meet 32 ports below this one.
  const basePort = (await freePort()) + 32
  const args = ['tests/test_helper.tcl', '--host', HOST, '--port', String(port), ...OPTIONS]
  if (!values.keyspaces) args.push('--singledb')
  args.push(
    '--baseport',
    String(basePort),
    '--timeout',
    String(SILENT_S),
    '--tags',
    values.quick ? `${TAGS} -slow` : TAGS,
    '--single',
    file,
  )
  for (const name of skipped) args.push('--skiptest', name)
  return new Promise((done, fail) => {
    const child = spawn('tclsh', args, { cwd: source })
    suite = child
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => {
        output += text
      })
    }
    child.on('error', fail)
    child.on('close', () => done(output))
  })
}

/** @returns what has become of the tests of one file. */
async function judge({ port, directory }, file) {
  const name = withoutHang(file, directory)
  const hanging = []
  for (;;) {
    // A summary at the end repeats all failures.
    const [output] = stripVTControlCharacters(await run(port, name, hanging)).split('The End\n')
    if (!output.includes('[ready]')) throw new Error(`the suite has not begun:\n${output}`)
    const named = (mark) => [...output.matchAll(new RegExp(`^\\[${mark}\\]: (.*)$`, 'gm'))]
    const [, stuck] = /IN PROGRESS\) (.*)$/m.exec(output) ?? []
    if (stuck !== undefined && hanging.length < HANGS_MAX) {
      hanging.push(stuck)
      continue
    }
    const failures = output
      .split(/^(?=\[)/m)
      .filter((part) => /^\[(err|exception)\]/.test(part))
      .map((part) =>
        part
          .replace(/^\[\w+\]: /, '')
          .replaceAll(name, file)
          .trim(),
      )
    failures.push(...hanging.map((test) => `${test}\nhangs`))
    return { file, passed: named('ok').length, ignored: named('ignore').length, failures }
  }
}

const node = await startNode()
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, async () => {
    suite?.kill()
    await node.stop()
    process.exit(130)
  })
}
const results = []
try {
  if (values.keyspaces) await createKeyspaces(node.port)
  for (const file of values.file) {
    const result = await judge(node, file)
    results.push(result)
    if (values.json) continue
    const { passed, ignored, failures } = result
    const counts = `${passed} passed, ${failures.length} failed, ${ignored} ignored`
    console.log(`${file.padEnd(28)} ${counts}`)
    if (values.failures)
      for (const failure of failures) console.log(`  ${failure.replaceAll('\n', '\n    ')}`)
  }
} finally {
  await node.stop()
}
const sum = (count) => results.reduce((all, result) => all + count(result), 0)
const all = {
  passed: sum(({ passed }) => passed),
  failed: sum(({ failures }) => failures.length),
  ignored: sum(({ ignored }) => ignored),
}
if (values.json) console.log(JSON.stringify({ ...all, files: results }, null, 2))
else console.log(`all: ${all.passed} passed, ${all.failed} failed, ${all.ignored} ignored`)
