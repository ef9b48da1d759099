import { execFile, spawnSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { KeyedRandom } from '@cassiopeia/env'
import type { Direction } from '../chaos/faults'
import { Links } from '../chaos/links'
import { NodeProxy } from '../chaos/node-proxy'
import { Program } from '../integration/hosts'
import { Cluster, cassio, type NodeProcess } from '../integration/processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { testOnUnix } from '../needs'
import { deepOnly, IS_DEEP } from '../tiers'
import { RawRedis } from './redis-tools'

/**
 * Redis clients take three real nodes as their Sentinels, and the named node fails.
 *
 * The programs in `sentinel/` get the arguments `ADDRESSES [USER PASSWORD CA_FILE]`. Ten times a
 * second they write and read a key, and print `served CLIENT[/COPY] STARTED_MS ENDED_MS`. The deep
 * tests run all clients in each case, and print each client's longest time without service.
 */

const SOURCES = join(__dirname, 'sentinel')
const PYTHON = process.env.CASSIO_TEST_PYTHON
/** A directory with the libraries of `sentinel/pom.xml`. Without it, the deep tests fetch them. */
const JARS = process.env.CASSIO_TEST_JARS
const SECRET = 'a-secret-that-is-long-enough'
/** A client counts as served after this many steps. */
const STEPS = 10
/** With this many copies of Node's clients, the nodes have ten times the usual connections. */
const CROWD = 14
const TEST_MS = 600_000

const FAULTS = {
  killed: (node: NodeProcess) => node.kill(),
  paused: (node: NodeProcess) => node.pause(),
  stopped: (node: NodeProcess) => node.stop(),
}

interface Runner {
  readonly clients: readonly string[]
  readonly command: readonly string[]
  /** Whether the program has the option `--copies`. */
  readonly hasCopies?: boolean
}

const cleanup = new Cleanup()
const runners: Runner[] = [
  {
    clients: ['ioredis', 'node-redis', 'Keyv', 'BullMQ', 'express-session'],
    command: [process.execPath, join(SOURCES, 'clients.mjs')],
    hasCopies: true,
  },
]
if (PYTHON) runners.push({ clients: ['redis-py'], command: [PYTHON, join(SOURCES, 'client.py')] })
/** The gate runs these in a test of their own. */
const others: Runner[] = []
if (PYTHON)
  others.push({ clients: ['cacheops'], command: [PYTHON, join(SOURCES, 'cached_models.py')] })
if (has('php', ['-r', "require 'Predis/autoload.php';"], 'PHP with Predis')) {
  others.push({ clients: ['Predis'], command: ['php', join(SOURCES, 'client.php')] })
}

async function build(program: string, ...args: string[]): Promise<void> {
  const env = { ...process.env, GOTOOLCHAIN: 'local' }
  await promisify(execFile)(program, args, { cwd: SOURCES, env })
}

function has(program: string, args: readonly string[], what = program): boolean {
  return spawnSync(program, args).status === 0 || lacks(what)
}

/** The quick compiler alone makes the start cheaper. */
function java(jars: string, file: string): string[] {
  return ['java', '-XX:TieredStopAtLevel=1', '-cp', join(jars, '*'), join(SOURCES, file)]
}

function lacks(what: string): false {
  process.stderr.write(`a client is left out, since it needs ${what}\n`)
  return false
}

beforeAll(async () => {
  const directory = await cleanup.directory()
  if (IS_DEEP && has('go', ['version'])) {
    await build('go', 'build', '-buildvcs=false', '-o', join(directory, 'client'))
    runners.push({ clients: ['go-redis'], command: [join(directory, 'client')] })
  }
  const fetch = async (...options: string[]) => {
    if (!IS_DEEP || !has('mvn', ['--version'])) return undefined
    const jars = await cleanup.directory()
    await build(
      'mvn',
      '-B',
      'dependency:copy-dependencies',
      `-DoutputDirectory=${jars}`,
      ...options,
    )
    return jars
  }
  const jars = JARS ?? (await fetch())
  if (jars === undefined) lacks('CASSIO_TEST_JARS')
  else if (IS_DEEP) runners.push({ clients: ['Jedis'], command: java(jars, 'JedisClient.java') })
  // Version 6 subscribes to `*`, and 7.9 to a list of channels.
  for (const each of [jars, await fetch('-Dlettuce=7.9.0.RELEASE')]) {
    const clients = ['Lettuce', 'MasterReplica']
    if (each !== undefined) others.push({ clients, command: java(each, 'LettuceClient.java') })
  }
  if (IS_DEEP) runners.push(...others)
}, TEST_MS)
afterAll(() => cleanup.run())

/** Starts three nodes. If `isSecured`, a user without channels logs in over TLS. */
async function startNodes(own: Cleanup, isSecured: boolean) {
  const directory = await own.directory()
  const secret = { text: SECRET, file: join(directory, 'secret') }
  await writeFile(secret.file, SECRET, { mode: 0o600 })
  const cluster = await Cluster.start(own, {}, isSecured ? secret : undefined)
  const root = await RawRedis.open(cluster.addresses[0]!)
  const login: string[] = []
  if (isSecured) {
    await root.ask('AUTH', SECRET)
    expect(await root.ask('ACL', 'SETUSER', 'app', 'on', '>its-password', '~*', '+@all')).toBe('OK')
    const { stdout } = await cassio(['cert', 'ca', '--secret-file', secret.file], own)
    await writeFile(join(directory, 'ca.crt'), stdout)
    login.push('app', 'its-password', join(directory, 'ca.crt'))
  }
  const named = () => namedAt(cluster, cluster.addresses[0]!, cluster.secret)
  const connections = async () => {
    let sum = 0
    for (const address of cluster.addresses) {
      const client = await RawRedis.open(address)
      if (isSecured) await client.ask('AUTH', SECRET)
      sum +=
        String(await client.ask('CLIENT', 'LIST'))
          .trim()
          .split('\n').length - 1
      client.close()
    }
    return sum
  }
  own.add(() => root.close())
  return { cluster, login, named, connections }
}

/**
 * Waits until each copy of a client is served in steps begun after `sinceMs`.
 * @returns for each copy, when its steps ended.
 */
async function untilServed(program: Program, client: string, copies: number, sinceMs: number) {
  const ends: number[][] = []
  for (let copy = 0; copy < copies; copy += 1) {
    const line = new RegExp(`served ${client}(?:/${copy})? (\\d+) (\\d+)\n`, 'g')
    const look = () => {
      const steps = [...program.said.matchAll(line)]
      const later = steps.filter(([, startedMs]) => Number(startedMs) > sinceMs)
      return later.length >= STEPS && steps.map(([, , endedMs]) => Number(endedMs))
    }
    const found = await until(`copy ${copy} of ${client} is served`, look).catch((error) => {
      throw new Error(
        `${error.message}: ${program.said.replace(/^served .*\n/gm, '').slice(-2_000)}`,
      )
    })
    ends.push(found)
  }
  return ends
}

/** @param first It is hardest for clients if the named node is also the first of their Sentinels. */
function startClients(
  own: Cleanup,
  chosen: readonly Runner[],
  cluster: Cluster,
  first: NodeProcess,
  login: readonly string[] = [],
  crowd = 1,
) {
  const addresses = [...new Set([first.address, ...cluster.addresses])].join()
  const running = chosen.flatMap(({ clients, command: [file, ...args], hasCopies }) => {
    const more = hasCopies ? [`--copies=${crowd}`] : []
    const program = new Program(own, file!, [...args, ...more, addresses, ...login])
    return clients.map((client) => ({ program, client, copies: hasCopies ? crowd : 1 }))
  })
  const served = async (sinceMs: number) => {
    const ends: number[][][] = []
    for (const { program, client, copies } of running) {
      ends.push(await untilServed(program, client, copies, sinceMs))
    }
    return ends
  }
  return { running, served }
}

/** Returns the node that the Sentinel at this address names, as soon as it names one. */
function namedAt(cluster: Cluster, address: string, secret?: string): Promise<NodeProcess> {
  return until(`${address} names a node`, async () => {
    const client = await RawRedis.open(address)
    try {
      if (secret !== undefined) await client.ask('AUTH', secret)
      const answer = await client.ask('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
      return cluster.nodes.find((node) => node.address === [answer].flat().join(':'))
    } finally {
      client.close()
    }
  })
}

const CASES = [
  ['paused', 'logins and TLS', 1],
  ...deepOnly(
    ['killed', 'no logins', 1],
    ['paused', 'no logins', 1],
    ['killed', 'logins and TLS', 1],
    ['stopped', 'no logins', 1],
    ['killed', 'logins and TLS', CROWD],
    ['paused', 'logins and TLS', CROWD],
  ),
] as const

for (const [fault, security, crowd] of CASES) {
  const situation = `${crowd > 1 ? 'many' : 'few'} Sentinel clients, ${security}`
  const run = async () => {
    const own = new Cleanup()
    try {
      const { cluster, login, named, connections } = await startNodes(own, security !== 'no logins')
      const { running, served } = startClients(own, runners, cluster, await named(), login, crowd)
      await served(0)
      const count = await connections()
      const failing = await named()
      const failedMs = Date.now()
      await FAULTS[fault](failing)
      const figures = (await served(Date.now())).map((copies, at) => {
        const gaps = copies.flatMap((all) =>
          all.map((ms, i) => (ms > failedMs ? ms - all[i - 1]! : 0)),
        )
        return `${running[at]!.client} ${(Math.max(...gaps) / 1000).toFixed(1)} s`
      })
      const about = `${fault}, ${security}, ${count} connections, load ${loadavg()[0]!.toFixed(1)}`
      if (IS_DEEP) process.stderr.write(`${about}: ${figures.join(', ')}\n`)
    } finally {
      await own.run()
    }
  }
  const title = `conformance: ${situation}: the named node is ${fault}: all go on`
  testOnUnix('signals')(title, run, TEST_MS)
}

/** Starts three nodes behind proxies. `cutOff` parts one from the others, but not from clients. */
async function startBehindProxies(own: Cleanup) {
  const links = new Links(new KeyedRandom(1, 'links'))
  const advertise = async (port: number) => {
    const outer = await freePorts(1)
    const address = `${LOCAL_HOST}:${outer}`
    const proxy = new NodeProxy(links, address, port, (sender) => sender || undefined)
    own.add(() => proxy.close())
    await proxy.open(outer)
    return address
  }
  const cluster = await Cluster.start(own, { advertise })
  const cutOff = ({ address }: NodeProcess) => {
    const rest = cluster.addresses.filter((each) => each !== address)
    const where = rest.flatMap((each): Direction[] => [
      [address, each],
      [each, address],
    ])
    return links.lay(where, { hold: true })
  }
  return { cluster, cutOff }
}

test(
  'conformance: Predis, Lettuce, cacheops: their first Sentinel is cut off, the next killed: all go on',
  async () => {
    const own = new Cleanup()
    try {
      const { cluster, cutOff } = await startBehindProxies(own)
      const first = await namedAt(cluster, cluster.addresses[0]!)
      const { served } = startClients(own, others, cluster, first)
      await served(0)
      const heal = cutOff(first)
      const other = cluster.addresses.find((each) => each !== first.address)!
      await until('another node is named', async () => (await namedAt(cluster, other)) !== first)
      await served(Date.now())
      heal()
      const next = await until('the first node names another', async () => {
        const named = await namedAt(cluster, first.address)
        return named !== first && named
      })
      await next.kill()
      await served(Date.now())
    } finally {
      await own.run()
    }
  },
  TEST_MS,
)
