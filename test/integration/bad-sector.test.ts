import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { linkSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { CassioClient, CassioError } from '@cassiopeia/client'
import { testIf } from '../needs'
import { Cluster, type NodeProcess } from './processes'
import { Cleanup, FAILING_DEADLINE_MS, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const testWithCompiler = testIf(
  process.platform === 'linux' && spawnSync('cc', ['--version']).status === 0,
  'Linux and a C compiler',
)

/** More than a memtable holds, so that each node writes an SSTable. */
const PAIRS = Array.from({ length: 1_500 }, (_, i) => [`k${i}`, randomBytes(2_000)] as const)

/** Starts nodes that have `bad-sector.c` preloaded, and writes `PAIRS`. */
async function start(nodes: number) {
  const folder = await cleanup.directory()
  const library = join(folder, 'bad-sector.so')
  execFileSync('cc', ['-shared', '-fPIC', '-o', library, join(__dirname, 'bad-sector.c')])
  const plan = join(folder, 'plan')
  const flags = ['--memory-bytes-max', '4MiB']
  const cluster = await Cluster.plan(cleanup, { nodes, rf: nodes, flags })
  // Reads through io_uring would bypass the library.
  const variables = { LD_PRELOAD: library, BAD_SECTOR: plan, UV_USE_IO_URING: '0' }
  for (const node of cluster.nodes) node.variables = variables
  await cluster.startAll()
  const client = await cluster.client()
  for (let from = 0; from < PAIRS.length; from += 100) {
    await client.setMany(PAIRS.slice(from, from + 100), { consistency: 'ALL' })
  }
  /** Restarts the node with a bad sector in the largest table, or in the last log segment. */
  const breakSector = async (node: NodeProcess, kind: 'tables' | 'commit-log') => {
    await node.stop()
    const directory = join(node.directory, kind)
    const paths = readdirSync(directory).map((name) => join(directory, name))
    if (kind === 'tables') paths.sort((a, b) => statSync(a).size - statSync(b).size)
    // The link keeps a new file from getting the same inode.
    linkSync(paths.at(-1)!, join(folder, kind))
    const { ino, size } = statSync(paths.at(-1)!)
    // An interrupted compaction may have moved a table's first cells, which are never read again.
    writeFileSync(plan, `${ino} ${kind === 'tables' ? Math.floor(size * 0.9) : 0}`)
    node.start()
  }
  return { cluster, client, breakSector }
}

/** Reads all keys, and checks the answers. @returns the errors of the reads that have failed. */
async function failures(client: CassioClient): Promise<CassioError[]> {
  const errors: CassioError[] = []
  const reads = PAIRS.map(([key, value]) =>
    client.get(key, { consistency: 'ALL', timeoutMs: FAILING_DEADLINE_MS }).then(
      (found) => expect(value.equals(found as Buffer)).toBe(true),
      (error) => errors.push(error),
    ),
  )
  await Promise.all(reads)
  return errors
}

testWithCompiler('bad sector: in an SSTable, then in a commit log: repaired (RF=3)', async () => {
  const { cluster, client, breakSector } = await start(3)
  const [first, second] = cluster.nodes as [NodeProcess, NodeProcess]
  await breakSector(first, 'tables')
  await cluster.untilWhole()
  await cluster.untilConnected(client)
  await client.repair({ full: true })
  await until('all keys are served', async () => (await failures(client)).length === 0)
  expect(first.allLogs).toContain('damaged block quarantined')
  // All keys may be served while a damaged partition remains. With a second damaged replica, its
  // rebuild would wait for an operator.
  await until('the first node has all its partitions back', async () => {
    const { problems = [], members, partitionBits } = await client.status(first.address)
    const isDamaged = problems.some(({ kind }) => kind === 'data-damaged')
    return !isDamaged && members.every(({ partitions }) => partitions === 2 ** partitionBits)
  })

  await breakSector(second, 'commit-log')
  await until('it is rebuilt', () => {
    // A failure then shows the log.
    expect(second.allLogs).toContain('the node has repaired itself')
    return true
  })
  expect(second.allLogs).toContain('a file has unreadable sectors')
  await until('all keys are served', async () => (await failures(client)).length === 0)
})

testWithCompiler(
  'bad sector: a single node: serves its other keys, and keeps its log',
  async () => {
    const { cluster, client, breakSector } = await start(1)
    const node = cluster.nodes[0]!
    await breakSector(node, 'tables')
    await cluster.untilWhole()
    await cluster.untilConnected(client)
    await until('the status reports the damage', async () => {
      await failures(client)
      return (await client.status()).problems?.some(({ kind }) => kind === 'data-damaged')
    })
    const errors = await failures(client)
    expect(errors.length).toBeGreaterThan(0)
    expect(errors.length).toBeLessThan(PAIRS.length / 2)

    await breakSector(node, 'commit-log')
    expect((await node.exited).stderr).toMatch(/\.log is damaged.*nothing was changed/)
  },
)
