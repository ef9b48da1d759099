/**
 * A node whose disk takes 50 ms for each read of a table. Clients read random keys, one at a time
 * each, while another one writes. The node runs with its own number of threads, and with four, as
 * in a program that embeds it. Then the benchmark measures what the threads cost an idle node.
 *
 *   npm run bench -- slow-disk [--delay-ms 50] [--readers 64] [--keys 200000] [--memory 16MiB]
 *     [--repository DIRECTORY] [--small] [--out bench/results/slow-disk] [--json]
 *
 * It needs Linux and gcc. Every value that is read is checked.
 */
const { execFileSync } = require('node:child_process')
const { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const Redis = require('ioredis')
const { shuffled, storedKey, Values } = require('../../common/keys')
const { describeMachine } = require('../../common/machine')
const { number, spreadText, table, whole } = require('../../common/markdown')
const { NodeProcess } = require('../../common/node-process')
const { spreadOf } = require('../../common/spread')
const { fail, printReport, readFlags } = require('../../common/report')

const flags = readFlags({
  'delay-ms': { type: 'string', default: '50' },
  readers: { type: 'string', default: '64' },
  keys: { type: 'string' },
  memory: { type: 'string', default: '16MiB' },
  small: { type: 'boolean', default: false },
})
const KEYS = Number(flags.keys ?? (flags.small ? 5_000 : 200_000))
const WARM_UP_MS = flags.small ? 0 : 4_000
const MEASURED_MS = flags.small ? 300 : 5_000
const STARTS = flags.small ? 1 : 5
/** A node collects the garbage of its start after its first idle second. */
const IDLE_MS = flags.small ? 0 : 1_500
const POOLS = { 'its own': {}, four: { UV_THREADPOOL_SIZE: '4' } }
const values = new Values(1_000)

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  try {
    const loads = await measureLoads(directory)
    const idle = await measureIdle(join(directory, 'idle'))
    report({ machine: describeMachine(directory), loads, idle })
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

async function measureLoads(directory) {
  const [library, counter] = [join(directory, 'slow-reads.so'), join(directory, 'reads')]
  const source = join(__dirname, 'slow-reads.c')
  execFileSync('gcc', ['-shared', '-fPIC', '-o', library, source])
  const [node] = await NodeProcess.plan(1, directory, {
    flags: ['--memory-bytes-max', flags.memory, '--anti-entropy', 'false'],
    repository: flags.repository,
  })
  await fill(node)
  const loads = []
  for (const [threads, pool] of Object.entries(POOLS)) {
    writeFileSync(counter, '')
    const slow = { LD_PRELOAD: library, READ_DELAY_MS: flags['delay-ms'], READS: counter }
    await node.start({ env: { ...pool, ...slow } })
    try {
      const figures = await load(node, () => statSync(counter).size)
      const loopReads = readFileSync(counter, 'latin1').replaceAll('T', '').length
      loads.push({ threads, ...figures, loopReads })
    } finally {
      await node.stop('SIGKILL')
    }
  }
  return loads
}

async function fill(node) {
  await node.start({ flags: ['--sync', 'none'] })
  const client = new Redis(node.address)
  for (let from = 0; from < KEYS; from += 100) {
    const batch = client.pipeline()
    for (let i = from; i < from + 100; i += 1) batch.set(storedKey(i), values.at(i))
    for (const [error] of await batch.exec()) if (error) throw error
  }
  client.disconnect()
  // Merges would share the slow disk.
  for (let before = -1; node.usage().writtenBytes - before > 100_000; await sleep(IDLE_MS)) {
    before = node.usage().writtenBytes
  }
  await node.stop()
}

async function load(node, diskReads) {
  const clients = Array.from({ length: Number(flags.readers) + 1 }, () => new Redis(node.address))
  const [writer, ...readers] = clients
  const order = shuffled(KEYS, 1)
  const counts = { asked: 0, reads: 0, refused: 0 }
  let isOver = false
  const reading = readers.map(async (client) => {
    while (!isOver) {
      const index = order[counts.asked++ % KEYS]
      const value = await client.getBuffer(storedKey(index)).catch(() => undefined)
      if (value === undefined) counts.refused += 1
      else if (value?.equals(values.at(index))) counts.reads += 1
      else throw new Error(`wrong value of ${storedKey(index)}`)
    }
  })
  await sleep(WARM_UP_MS)
  const [before, fromMs, setMs] = [{ ...counts }, performance.now(), []]
  const diskReadsBefore = diskReads()
  while (performance.now() - fromMs < MEASURED_MS) {
    const startedMs = performance.now()
    await writer.set('written', 'meanwhile')
    setMs.push(performance.now() - startedMs)
    await sleep(10)
  }
  const readsPerSecond = ((counts.reads - before.reads) * 1_000) / (performance.now() - fromMs)
  const refused = counts.refused - before.refused
  const diskReadsEach = (diskReads() - diskReadsBefore) / (counts.reads - before.reads)
  isOver = true
  for (const client of clients) client.disconnect()
  await Promise.all(reading)
  return { readsPerSecond, diskReadsEach, refused, setMs: spreadOf(setMs) }
}

async function measureIdle(directory) {
  const [node] = await NodeProcess.plan(1, directory, { repository: flags.repository })
  await node.start()
  await node.stop()
  const samples = Object.keys(POOLS).map((threads) => ({ threads, startMs: [], privateMib: [] }))
  for (let round = 0; round < STARTS; round += 1) {
    for (const { threads, startMs, privateMib } of samples) {
      const fromMs = performance.now()
      await node.start({ env: POOLS[threads] })
      startMs.push(performance.now() - fromMs)
      await sleep(IDLE_MS)
      const status = readFileSync(`/proc/${node.child.pid}/smaps_rollup`, 'latin1')
      privateMib.push(Number(/^Anonymous:\s+(\d+)/m.exec(status)[1]) / 1_024)
      await node.stop()
    }
  }
  return samples.map(({ threads, startMs, privateMib }) => {
    return { threads, startMs: spreadOf(startMs), privateMib: spreadOf(privateMib) }
  })
}

function report(figures) {
  const { machine, loads, idle } = figures
  const markdown = `# A slow disk

Node ${machine.node}, ${machine.cpu}, ${machine.commit}. Each read of a table takes ${flags['delay-ms']} ms.
${flags.readers} clients read among ${whole(KEYS)} values of 1,000 bytes, with \`--memory-bytes-max ${flags.memory}\`.

${table(
  [
    'threads',
    'reads a second',
    'disk reads for each',
    'refused',
    'a SET meanwhile',
    'reads that blocked the event loop',
  ],
  loads.map((each) => [
    each.threads,
    number(each.readsPerSecond),
    number(each.diskReadsEach),
    whole(each.refused),
    spreadText(each.setMs, 'ms'),
    whole(each.loopReads),
  ]),
)}

An empty node, ${STARTS} starts:

${table(
  ['threads', 'until it serves', 'idle memory, without mapped files'],
  idle.map((each) => [
    each.threads,
    spreadText(each.startMs, 'ms'),
    spreadText(each.privateMib, 'MiB'),
  ]),
)}
`
  printReport(flags, markdown, figures)
}

main().catch(fail)
