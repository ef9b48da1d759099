/**
 * Freezes a cluster of a release: three real nodes, filled by the release's own SDK and command,
 * and then killed. It needs Linux, and a clone in which `released/COMMIT` exists or has existed.
 *
 *   node -r ./test/sim/load-typescript.js test/formats/clusters/make.ts 0.7.0 0.6.0-lanes
 *
 * A name is a version of `COMMITS`, with or without one of the `CASES`. Never freeze a name again.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { brotliCompressSync, constants } from 'node:zlib'
import type { CassioClient } from '@cassiopeia/client'
import { CqlLevel, loadClient } from '@cassiopeia/cql'
import { nodePorts } from '@cassiopeia/env'
import {
  colocatedKey,
  inKeyspace,
  keyspaceId,
  parseAddress,
  tokenOfPartition,
} from '@cassiopeia/protocol'
import { Redis } from 'ioredis'
import { KEY } from '../../../packages/backup/test/restore/world'
import {
  CLIENT_DEADLINES,
  Cleanup,
  COMMAND_DEADLINES,
  NODE_DEADLINE_FLAGS,
  ROOT,
  until,
} from '../../integration/world'
import { type FrozenFiles, freeze } from '../frozen'
import { type Released, unpackProgram } from '../released'
import { PARTS, type Writer } from './contents'
import { COMMITS, type FrozenCluster, pathOf, SECRET } from './frozen-clusters'

const PARTITION_BITS = 10
/** Small files, so that there are SSTables. What a node has missed comes only by hints. */
const FLAGS = [
  ...['--partition-bits', `${PARTITION_BITS}`, '--anti-entropy', 'false'],
  ...['--memtable-bytes', '32KiB', '--segment-bytes', '64KiB', '--rewrite-live-percent-max', '0'],
  ...['--repair-lag-ms', '100', ...NODE_DEADLINE_FLAGS],
]
/** Each of these has further flags for its nodes, and no export or backup. */
const CASES: Readonly<Record<string, readonly string[]>> = {
  'reserved-keys': [],
  moving: ['--move-bytes-per-second-max', '8192'],
  lanes: ['--cores', '2'],
  'level-8': ['--feature-level-max', '8'],
}
/** Nodes write their hints to disk once a second. */
const HINTS_WRITTEN_MS = 3_000

/** The real nodes of a release. */
class Nodes {
  readonly founders: string[]
  private readonly running: (ChildProcess | undefined)[] = []

  constructor(
    private readonly released: Released,
    private readonly directory: string,
    private readonly flags: readonly string[],
  ) {
    this.founders = [0, 1, 2].map(addressOf)
  }

  start(index: number, ...flags: string[]): void {
    const own = ['--listen', addressOf(index), '--data', join(this.directory, `${index}`)]
    const args = [this.released.program, 'node', ...own, ...this.flags, ...flags]
    // A process group of its own, so that its lanes die with it.
    this.running[index] = spawn(process.execPath, [...args, '--log-level', 'error'], {
      env: { CASSIO_SECRET: SECRET },
      stdio: ['ignore', 'ignore', 'inherit'],
      detached: true,
    })
  }

  async kill(indexes: Iterable<number> = this.running.keys()): Promise<void> {
    const ends = [...indexes].map((index) => {
      const child = this.running[index]
      this.running[index] = undefined
      if (child?.exitCode !== null) return undefined
      process.kill(-child.pid!, 'SIGKILL')
      return once(child, 'exit')
    })
    await Promise.all(ends)
  }

  freeze(): Promise<FrozenCluster['nodes']> {
    const freezeNode = async (index: number) => ({
      address: addressOf(index),
      files: await freezeDirectory(join(this.directory, `${index}`)),
    })
    return Promise.all([...this.running.keys()].map(freezeNode))
  }
}

/** Simulated machines have this port, so tests can give them these addresses. */
function addressOf(index: number): string {
  return `127.0.${1 + (process.pid % 250)}.${index + 1}:9000`
}

/** Returns the files of a directory, without locks and reserved space. */
async function freezeDirectory(directory: string): Promise<FrozenFiles> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true })
  const paths = entries
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(directory, join(parentPath, name)))
    .filter((path) => !/LOCK|spare/.test(path))
  const read = async (path: string) => [path, await readFile(join(directory, path))] as const
  return freeze(await Promise.all(paths.sort().map(read)))
}

/** Unpacks a release's program from the latest commit that had it, and lets it run SQL. */
async function programOf(commit: string, directory: string): Promise<Released> {
  const git = (...args: string[]) => execFileSync('git', args, { cwd: ROOT, maxBuffer: 2 ** 26 })
  const path = `test/formats/released/${commit}/cassio.json.br`
  const latest = String(git('log', '-1', '--diff-filter=AM', '--format=%H', '--', path)).trim()
  const released = await unpackProgram(git('show', `${latest}:${path}`), directory)

  // The bundle has the code of the SQL thread, but does not export it, and lacks SQLite.
  const text = await readFile(join(directory, 'bundle/cassio.js'), 'utf8')
  if (!text.includes('"runSqlView"')) return released
  // Names are minified from 0.4.0 on.
  const minified = /([\w$]+)=[\w$]+\(\(\)=>\{[^{}]*\(([\w$]+),"runSqlView"\)/.exec(text)
  const [, initialise = 'init_sql_thread', run = 'runSqlView'] = minified ?? []
  const exported = `${text}\n${initialise}();module.exports={runSqlView:${run}}`
  await writeFile(join(directory, 'bundle/sql-thread.js'), exported)
  await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
  return released
}

async function connect(
  version: string,
  { program, sdk }: Released,
  contactPoints: string[],
  cleanup: Cleanup,
): Promise<Writer> {
  const client = await until('the cluster has formed', async () => {
    const each = new sdk.CassioClient({ contactPoints, secret: SECRET, ...CLIENT_DEADLINES })
    cleanup.add(() => void each.disconnect().catch(() => {}))
    await each.connect()
    return each
  })
  const address = parseAddress(contactPoints[0]!)
  const redis = new Redis({ ...address, password: SECRET, lazyConnect: true }).on('error', () => {})
  cleanup.add(() => redis.disconnect())
  const env = { ...COMMAND_DEADLINES, CASSIO_SECRET: SECRET, CASSIO_CONTACT: contactPoints.join() }
  const versions = Object.keys(COMMITS)
  return {
    client,
    isAtLeast: (other) => versions.indexOf(version) >= versions.indexOf(other),
    redis: ([name, ...args]) => redis.call(`${name}`, ...args),
    async cql(statement) {
      const { CqlConnection, objectsOf } = loadClient()
      const options = { ...CLIENT_DEADLINES, password: SECRET, level: CqlLevel.ALL }
      const cql = await CqlConnection.open(nodePorts(), address, options)
      const result = await cql.query(statement).finally(() => cql.close())
      return /^SELECT/.test(statement) ? objectsOf(result).map((row) => Object.values(row)[0]) : []
    },
    cassio: async (...args) =>
      (await promisify(execFile)(process.execPath, [program, ...args], { env })).stdout,
  }
}

/** Waits until all nodes see each other, and all lanes have their shares. */
async function untilSettled({ client, isAtLeast }: Writer, count: number): Promise<void> {
  await until('the cluster has settled', async () => {
    const { members } = client.clusterMap()
    const statuses = await Promise.all(members.map(({ address }) => client.status(address)))
    const isAlive = statuses.every((each) => each.members.every(({ state }) => state === 'alive'))
    const isMoving = isAtLeast('0.1.1') && (await client.members()).move !== null
    return members.length === count && isAlive && !isMoving && !members.some(({ phase }) => phase)
  })
}

/** Writes keys that now name a keyspace, a partition, or both. */
async function writeReserved(client: CassioClient, name: string): Promise<Record<string, string>> {
  const [id, token] = [keyspaceId({ count: 1, number: 1 }), tokenOfPartition(7, PARTITION_BITS)]
  const rest = Buffer.from(name)
  const keys = [inKeyspace(id, rest), colocatedKey(token, rest), colocatedKey(token, rest, id)]
  const entries = keys.map((key, i) => [key, `${name} ${i}`] as const)
  await client.setMany(entries)
  return Object.fromEntries(entries.map(([key, value]) => [key.toString('hex'), value]))
}

async function save({ client, cassio, isAtLeast }: Writer, directory: string) {
  if (!isAtLeast('0.1.1')) return {}
  const exported = await cassio('export')
  if (!isAtLeast('0.4.0')) return { exported }
  const [to, keyFile] = [join(directory, 'backup'), join(directory, 'backup.key')]
  await writeFile(keyFile, KEY, { mode: 0o600 })
  await client.repair()
  await cassio('backup', to, '--key-file', keyFile)
  return { exported, backup: await freezeDirectory(to) }
}

/** Adds a fourth node, and returns when the first partitions have moved. */
async function beginMove({ client }: Writer, nodes: Nodes): Promise<void> {
  nodes.start(3, '--join', addressOf(0))
  const change = { add: [addressOf(3)] }
  // Releases before 0.6.0 call the change a wish.
  const params = { action: 'change', change, wish: change } as const
  await until('the move has begun', () => client.members(params))
  await until('some partitions have moved', async () => {
    const { move } = await client.members()
    return move !== null && move.done > 0 && move.done < move.total
  })
}

async function makeCluster(name: string, cleanup: Cleanup): Promise<FrozenCluster> {
  const [, version = '', special] = /^([\d.]+)(?:-(.+))?$/.exec(name) ?? []
  const [commit, flags] = [COMMITS[version], special === undefined ? [] : CASES[special]]
  if (commit === undefined || flags === undefined) throw new Error(`${name} is unknown`)
  const directory = await cleanup.directory()
  const released = await programOf(commit, join(directory, 'program'))
  const nodes = new Nodes(released, directory, [...FLAGS, ...flags])
  cleanup.add(() => nodes.kill())
  for (const index of nodes.founders.keys()) nodes.start(index, '--members', nodes.founders.join())
  const writer = await connect(version, released, nodes.founders, cleanup)
  const { client } = writer
  const cores = special === 'lanes' ? 2 : 1
  await untilSettled(writer, nodes.founders.length * cores)

  const records: Record<string, unknown> = {}
  const writeParts = async (isLate: boolean) => {
    for (const [key, part] of Object.entries(PARTS)) {
      if (writer.isAtLeast(part.since) && (part.isLate ?? false) === isLate) {
        records[key] = await part.write(writer)
      }
    }
  }
  const hasReserved = special === 'reserved-keys'
  const inTables = hasReserved && (await writeReserved(client, 'in a table'))
  await writeParts(false)
  const saved = special === undefined && (await save(writer, directory))
  const reserved = hasReserved && { ...inTables, ...(await writeReserved(client, 'in the log')) }
  const { featureLevel = 0 } = await client.status()
  if (special === 'moving') {
    await beginMove(writer, nodes)
  } else {
    await client.set('missed/deleted', 'soon', { consistency: 'ALL' })
    await nodes.kill([2])
    await writeParts(true)
    await pause(HINTS_WRITTEN_MS)
  }
  await nodes.kill()
  const frozen = { frozenAtMs: Date.now(), featureLevel, cores, nodes: await nodes.freeze() }
  return { ...frozen, records, ...saved, ...(reserved && { reserved }) }
}

async function main(names: readonly string[]): Promise<void> {
  for (const name of names) {
    if (existsSync(pathOf(name))) throw new Error(`${name} is frozen already`)
    const cleanup = new Cleanup()
    const cluster = await makeCluster(name, cleanup).finally(() => cleanup.run())
    const params = { [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS }
    const packed = brotliCompressSync(JSON.stringify(cluster), { params })
    await writeFile(pathOf(name), packed)
    console.log(`${name}: feature level ${cluster.featureLevel}, ${packed.length} bytes`)
  }
}

main(process.argv.slice(2)).then(
  () => process.exit(0),
  (error) => {
    console.error(error)
    process.exit(1)
  },
)
