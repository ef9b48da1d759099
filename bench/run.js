/** `npm run bench`: lists the benchmarks, or builds the packages and runs one of them. */
const { spawnSync } = require('node:child_process')
const { existsSync, readFileSync } = require('node:fs')
const { join } = require('node:path')

const ROOT = join(__dirname, '..')
const GROUPS = ['requests', 'engine', 'cluster', 'operations', 'redis', 'queries', 'services']

/**
 * The benchmark NAME is `GROUP/NAME.js` or `GROUP/NAME/main.js`. Its help is the comment that opens
 * the file, unless it `printsHelp` itself. `needs` names an npm script to run after the build.
 */
const BENCHMARKS = {
  backlog: { about: 'a million jobs of BullMQ, Celery or Sidekiq while a node is killed' },
  backup: { about: 'the cost of backups and restores; a drill in which all disks are lost' },
  'busy-key': { about: "simulated time of one client's bursts of calls on one key" },
  'cold-gets': { about: 'bytes read for a GET with up to 1,000 times more data than memory' },
  collections: { about: 'commands on up to ten million elements; a queue after many jobs' },
  compare: { about: 'nodes beside Redis, etcd and Cassandra', printsHelp: true },
  convergence: { about: 'how fast a node catches up, by hints and by repair' },
  cores: { about: 'what 2, 4 and 8 lanes on each machine gain, measured and calculated' },
  cuts: { about: 'how long a backup holds writes, and the cost of reading its cut' },
  datacenters: { about: 'levels, traffic and the time to fill a datacenter, over a delayed link' },
  'disk-space': { about: 'JSON and a time series on disk, and what compression costs' },
  'expiring-rows': { about: 'disk use over an hour of CQL rows that expire' },
  'fan-out': { about: 'messages for watches and PUBLISH in simulated clusters of 3 to 48 nodes' },
  files: { about: 'files over HTTP, beside nginx' },
  gateway: { about: "the event loop's time for a Redis request, without sockets" },
  growth: { about: 'simulated growth to 100 nodes: balance, data moved; idle costs of 1,000' },
  hosts: { about: 'the cost of 1,000 services and 300 followers' },
  http: { about: "keys and watches over HTTP, beside etcd's gateway" },
  idle: { about: 'the cost of an idle node, beside Redis' },
  'idle-keyspaces': { about: 'what 63 idle keyspaces add to the processor time of a node' },
  indexes: { about: "CQL indexes beside Cassandra's SAI, and under steady overwrites" },
  'large-node': { about: 'a node with 20 GB: its start, memory, cold reads and repair' },
  'light-load': { about: '100 and 1,000 calls a second beside etcd or Cassandra, and each pause' },
  locks: { about: 'handovers of one lock with 1, 10 and 1,000 callers, beside etcd' },
  'many-nodes': { about: 'founding, idle traffic and failure detection of up to 200 nodes' },
  members: { about: 'adding and replacing a node under load' },
  overload: { about: 'twice and ten times the load that three nodes can take' },
  pipelines: { about: 'one Redis connection with and without pipelines, beside another version' },
  placement: { about: 'balance and movement of partitions' },
  queues: { about: 'BullMQ and Celery beside Redis, and transactions on one hot key' },
  'redis-commands': { about: "Redis' common commands, with and without pipelines, beside Redis" },
  render: { about: 'the delay of rendered files, and how far a bad value spreads' },
  'repair-cost': { about: 'what a repair reads after few writes, and under steady overwrites' },
  'row-queue': { about: 'reads of a CQL queue that has passed a million rows, beside a new one' },
  rows: { about: 'CQL rows beside keys, and conditional writes beside Cassandra' },
  scan: { about: 'scans through the SDK' },
  scripts: { about: "processor time of Lua for BullMQ's scripts" },
  sdk: { about: 'sets and gets through the SDK' },
  'sdk-cost': {
    about: "a program's processor time for a call, beside another version",
    needs: 'pack',
  },
  'short-ranges': { about: 'a few neighbouring keys in the storage engine, beside a get' },
  shortcuts: { about: 'what each shortcut gains' },
  'slow-disk': { about: 'cold reads and writes on a disk that takes 50 ms for each read' },
  'slow-node': { about: 'latency with one slow node of three, beside etcd' },
  'small-node': { about: 'a node with 512 MiB under loads that fill its budgets' },
  soak: { about: 'an hour of queues, expiring keys and rows, a mirror, SQL, backups and restarts' },
  'sparse-scans': { about: 'bytes read by a scan that finds ten keys among 104 MB' },
  sql: { about: 'views, queries and subscriptions, beside a local SQLite file' },
  'sql-import': { about: 'importing an SQLite file, checked against sqlite3' },
  'sql-inserts': { about: 'what UNIQUE and AUTOINCREMENT add to an INSERT' },
  start: { about: 'start time and memory, installed by npm and as one file', needs: 'binary' },
  storage: { about: 'the storage engine beside LevelDB and LMDB', printsHelp: true },
  'store-files': { about: 'start, flushes and open files of a store with thousands of files' },
  streams: { about: 'the cost of XADD on streams of several sizes' },
  tls: { about: 'requests and connections with and without TLS' },
  transfer: { about: 'export and import' },
  'unknown-writes': { about: 'sets that fail when a simulated node is killed or paused' },
  values: { about: 'large values, in nodes and in the storage engine' },
  vectors: { about: 'recall and processor time of vector search, beside Cassandra' },
  versions: { about: 'processor time of a request, beside another version' },
  ycsb: { about: "YCSB's workloads A, B and C with more data than memory, beside Kvrocks" },
  'ycsb-cql': { about: "go-ycsb's workloads A, B and C, and YCSB's scans, beside Cassandra" },
}

const USAGE = `npm run bench -- NAME [FLAGS]              builds, and runs a benchmark
npm run bench -- --no-build NAME [FLAGS]   runs it on the last build
npm run bench -- NAME --help               shows what it measures, and its flags

${Object.entries(BENCHMARKS)
  .map(([name, { about }]) => `  ${name.padEnd(16)}${about}`)
  .join('\n')}
`

const isHelp = (word) => word === '--help' || word === '-h'

/** @returns the exit code. */
function main(argv) {
  const builds = argv[0] !== '--no-build'
  const [name, ...flags] = builds ? argv : argv.slice(1)
  if (name === undefined || isHelp(name)) {
    process.stdout.write(USAGE)
    return 0
  }
  if (!Object.hasOwn(BENCHMARKS, name)) {
    process.stderr.write(`There is no benchmark '${name}'.\n\n${USAGE}`)
    return 2
  }
  const { printsHelp = false, needs } = BENCHMARKS[name]
  const path = GROUPS.map((group) => join(__dirname, group, name))
    .flatMap((stem) => [`${stem}.js`, join(stem, 'main.js')])
    .find(existsSync)
  if (flags.some(isHelp)) {
    if (printsHelp) return runHere(path, ['--help'])
    process.stdout.write(openingComment(path))
    return 0
  }
  const scripts = needs === undefined ? ['build'] : ['build', needs]
  if (builds && !scripts.every(runNpmScript)) return 1
  return runHere(path, flags)
}

function openingComment(path) {
  const [, comment] = /^\/\*\*\n(.*?) \*\//s.exec(readFileSync(path, 'utf8'))
  return comment.replace(/^ \* ?/gm, '')
}

/** Its output goes to stderr, so that stdout holds only results. @returns whether it succeeded. */
function runNpmScript(script) {
  const options = { cwd: ROOT, stdio: ['ignore', process.stderr, 'inherit'] }
  return spawnSync('npm', ['run', '--silent', script], options).status === 0
}

/** Runs a benchmark in this process, so that it gets the signals. It sets its own exit code. */
function runHere(path, flags) {
  process.argv = [process.execPath, path, ...flags]
  require(path)
  return process.exitCode
}

process.exitCode = main(process.argv.slice(2))
