/**
 * YCSB's workloads A, B and C through its Redis binding: three nodes beside Kvrocks with two
 * replicas. Each process has a copy of all data, and a limit for its memory and page cache that is
 * a tenth of the data.
 *
 *   npm run bench -- ycsb --jars DIRECTORY --cgroup DIRECTORY [--memory-mib 384] [--times 10]
 *     [--seconds 30] [--threads 32] [--systems cassio,kvrocks] [--keep DIRECTORY]
 *     [--out bench/results/ycsb] [--json]
 *
 * `--jars` holds the jars of YCSB 0.17 and of its Redis binding. `--cgroup` is a memory cgroup in
 * which the benchmark may make others. `--keep` keeps the loaded data there for further runs. It
 * needs `java`, and leaves Kvrocks out unless `kvrocks` is in the PATH.
 */
const { execFile } = require('node:child_process')
const {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs, promisify } = require('node:util')
const { cpuMicros } = require('../../common/cpu-time')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { freePorts } = require('../../common/processes')
const { diskReadBytes, storeWork } = require('../../common/store-work')
const { writeResults } = require('../../common/write-results')
const { MemoryLimits } = require('../../common/memory-limit')
const { RECORD_BYTES } = require('./records')
const { SYSTEMS } = require('./systems')

const { values: flags } = parseArgs({
  options: {
    jars: { type: 'string' },
    cgroup: { type: 'string' },
    'memory-mib': { type: 'string', default: '384' },
    times: { type: 'string', default: '10' },
    seconds: { type: 'string', default: '30' },
    threads: { type: 'string', default: '32' },
    systems: { type: 'string', default: Object.keys(SYSTEMS).join(',') },
    keep: { type: 'string' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const memoryBytes = Number(flags['memory-mib']) * 2 ** 20
const records = Math.ceil((Number(flags.times) * memoryBytes) / RECORD_BYTES)

/** The share of reads; the rest are updates of one field. C comes first, since it changes nothing. */
const WORKLOADS = { C: 1, B: 0.95, A: 0.5 }
/** Servers that use less than this share of a core have finished their merges. */
const IDLE_SHARE = 0.25
const IDLE_LOOK_MS = 2_000

const say = (text) => process.stderr.write(`${text}\n`)
const cpuOf = ({ pids }) => pids.reduce((sum, pid) => sum + cpuMicros(pid), 0)

async function main() {
  if (flags.jars === undefined || flags.cgroup === undefined) {
    throw new Error('--jars and --cgroup are needed: see npm run bench -- ycsb --help')
  }
  const root = flags.keep ?? mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const results = []
  try {
    for (const name of flags.systems.split(',')) results.push(...(await measure(name, root)))
  } finally {
    if (flags.keep === undefined) rmSync(root, { recursive: true, force: true })
  }
  report(results)
}

async function measure(name, root) {
  const directory = resolve(root, `${name}-${records}`)
  // It exists once the data is loaded. Nodes keep their addresses.
  const portsPath = join(directory, 'ports.json')
  const isLoaded = existsSync(portsPath)
  if (!isLoaded) rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory, { recursive: true })
  const ports = isLoaded ? JSON.parse(readFileSync(portsPath, 'utf8')) : await freePorts(3)
  const limits = new MemoryLimits(flags.cgroup, memoryBytes)
  let system
  try {
    say(`${name}: ${isLoaded ? 'starting' : `loading ${whole(records)} records`}…`)
    system = await SYSTEMS[name]({ directory, ports, limits, ...(!isLoaded && { records }) })
    if (system === undefined) {
      say(`${name} is not installed`)
      return []
    }
    writeFileSync(portsPath, JSON.stringify(ports))
    await untilIdle(system)
    await runYcsb(system, 1, Number(flags.seconds) / 3)
    const results = []
    for (const [workload, readShare] of Object.entries(WORKLOADS)) {
      const figures = await runYcsb(system, readShare, Number(flags.seconds))
      results.push({ system: `${name} ${system.version}`, workload, ...figures })
      say(JSON.stringify(results.at(-1)))
    }
    if (limits.kills > 0) throw new Error(`${name} has exceeded its memory limit`)
    return results
  } finally {
    await system?.stop()
    limits.close()
  }
}

async function untilIdle(system) {
  for (;;) {
    const before = cpuOf(system)
    await sleep(IDLE_LOOK_MS)
    if (!(cpuOf(system) - before >= IDLE_SHARE * IDLE_LOOK_MS * 1_000)) return
  }
}

async function runYcsb(system, readShare, seconds) {
  const properties = {
    workload: 'site.ycsb.workloads.CoreWorkload',
    ...{ recordcount: records, operationcount: 1e9, maxexecutiontime: Math.ceil(seconds) },
    ...{ readproportion: readShare, updateproportion: 1 - readShare },
    ...{
      requestdistribution: 'zipfian',
      insertorder: 'ordered',
      'hdrhistogram.percentiles': '50,99',
    },
    ...{ 'redis.host': '127.0.0.1', 'redis.port': system.port, 'redis.timeout': 30_000 },
  }
  const args = [
    ...['-cp', join(flags.jars, '*'), 'site.ycsb.Client', '-t', '-threads', flags.threads],
    ...['-db', 'site.ycsb.db.RedisClient'],
    ...Object.entries(properties).flatMap((each) => ['-p', each.join('=')]),
  ]
  const before = cpuOf(system)
  const bytesBefore = diskReadBytes(system.pids)
  const { stdout, stderr } = await promisify(execFile)('java', args)
  // An exception ends YCSB with the exit code 0.
  if (/Exception/.test(stdout + stderr) || /Return=(?!OK)/.test(stdout)) {
    throw new Error(`YCSB has had errors:\n${stdout}\n${stderr}`)
  }
  const figure = (group, name) => {
    const line = stdout.split('\n').find((each) => each.startsWith(`[${group}], ${name}`))
    return line === undefined ? 0 : Number(line.split(', ')[2])
  }
  const latency = (group) => [50, 99].map((rank) => figure(group, `${rank}thPercentile`) / 1_000)
  const operations = figure('READ', 'Operations') + figure('UPDATE', 'Operations')
  return {
    perSecond: figure('OVERALL', 'Throughput'),
    cpuMicros: (cpuOf(system) - before) / operations,
    diskBytes: (diskReadBytes(system.pids) - bytesBefore) / operations,
    runs: system.addresses && (await storeWork(system.addresses)).runs,
    readMs: latency('READ'),
    updateMs: latency('UPDATE'),
  }
}

function report(results) {
  const machine = describeMachine(flags.keep ?? tmpdir())
  const json = `${JSON.stringify({ machine, records, memoryBytes, results }, undefined, 2)}\n`
  const markdown = markdownOf(machine, results)
  if (flags.out !== undefined) writeResults(resolve(flags.out), markdown, json)
  process.stdout.write(flags.json ? json : markdown)
}

function markdownOf({ cpu, cores, node, fileSystem, commit, at }, results) {
  const latency = ([median, p99]) => (p99 === 0 ? '–' : `${number(median)}; ${number(p99)} ms`)
  const rows = results
    .toSorted((a, b) => a.workload.localeCompare(b.workload))
    .map(({ system, workload, perSecond, cpuMicros, readMs, updateMs, diskBytes, runs }) => [
      `${workload}, ${whole(100 * WORKLOADS[workload])} % reads: ${system}`,
      whole(perSecond),
      `${number(cpuMicros)} µs`,
      latency(readMs),
      latency(updateMs),
      `${whole(diskBytes)} bytes`,
      String(runs ?? '–'),
    ])
  const head = ['', 'a second', "servers' processor time", 'read: median; p99', 'update']
  head.push('read from the disk for a call', 'sorted runs')
  return `# YCSB through its Redis binding

${whole(records)} records of 1,000 bytes on each of three processes, which have ${flags['memory-mib']} MiB each, page cache included. ${flags.threads} threads ask
one of them for ${flags.seconds} s, with Zipfian keys. C runs first, on the loaded records, then B and A. All share the machine. The [method](../README.md#ycsb-beside-kvrocks) says what differs.

${cpu}, ${cores} cores, ${fileSystem}, Node ${node}, ${commit}, ${at}

${table(head, rows)}
`
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
