import { execFile, spawnSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Program } from '../integration/hosts'
import { Cluster, cassio, type NodeProcess } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { testOnUnix } from '../needs'
import { deepOnly, IS_DEEP } from '../tiers'
import { RawRedis } from './redis-tools'

/**
 * Redis clients take three real nodes as their Sentinels, and the named node fails.
 *
 * The programs in `sentinel/` get the arguments `ADDRESSES [USER PASSWORD CA_FILE]`. Ten times a
 * second they write and read a key, and print `served CLIENT[/COPY] STARTED_MS ENDED_MS`. The deep
 * tests add Go and Java, and print each client's longest time without service.
 */

const SOURCES = join(__dirname, 'sentinel')
const PYTHON = process.env.CASSIO_TEST_PYTHON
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

async function build(program: string, ...args: string[]): Promise<void> {
  const env = { ...process.env, GOTOOLCHAIN: 'local' }
  await promisify(execFile)(program, args, { cwd: SOURCES, env })
}

function has(program: string, flag: string): boolean {
  const isThere = spawnSync(program, [flag]).status === 0
  if (!isThere) process.stderr.write(`a client is left out, since it needs ${program}\n`)
  return isThere
}

beforeAll(async () => {
  const directory = await cleanup.directory()
  if (IS_DEEP && has('go', 'version')) {
    await build('go', 'build', '-buildvcs=false', '-o', join(directory, 'client'))
    runners.push({ clients: ['go-redis'], command: [join(directory, 'client')] })
  }
  if (IS_DEEP && has('mvn', '--version')) {
    await build('mvn', '-B', 'dependency:copy-dependencies', `-DoutputDirectory=${directory}`)
    const command = ['java', '-cp', join(directory, '*'), join(SOURCES, 'JedisClient.java')]
    runners.push({ clients: ['Jedis'], command })
  }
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
  const named = async () => {
    const answer = await root.ask('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
    return cluster.nodes.find(({ address }) => address === (answer as string[]).join(':'))!
  }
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
      const first = await named()
      // It is hardest for clients if the named node is also the first of their Sentinels.
      const addresses = [...new Set([first.address, ...cluster.addresses])].join()
      const running = runners.flatMap(({ clients, command: [file, ...args], hasCopies }) => {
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
