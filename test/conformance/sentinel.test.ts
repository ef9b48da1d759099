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
 * second they write and read a key, and print `served CLIENT STARTED_MS ENDED_MS`. The deep tests
 * add Go and Java, and print each client's longest time without service.
 */

const SOURCES = join(__dirname, 'sentinel')
const PYTHON = process.env.CASSIO_TEST_PYTHON
const SECRET = 'a-secret-that-is-long-enough'
/** A client counts as served after this many steps. */
const STEPS = 20
const TEST_MS = 600_000

const FAULTS = {
  killed: (node: NodeProcess) => node.kill(),
  paused: (node: NodeProcess) => node.pause(),
  stopped: (node: NodeProcess) => node.stop(),
}

interface Runner {
  readonly clients: readonly string[]
  readonly command: readonly string[]
}

const cleanup = new Cleanup()
const runners: Runner[] = [
  {
    clients: ['ioredis', 'node-redis', 'Keyv', 'BullMQ', 'express-session'],
    command: [process.execPath, join(SOURCES, 'clients.mjs')],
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
  own.add(() => root.close())
  return { cluster, login, named }
}

/** Waits until a client is served in steps begun after `sinceMs`. Returns when each step ended. */
function untilServed(program: Program, client: string, sinceMs: number): Promise<number[]> {
  return until(`${client} is served`, () => {
    const steps = [...program.said.matchAll(new RegExp(`served ${client} (\\d+) (\\d+)\n`, 'g'))]
    const later = steps.filter(([, startedMs]) => Number(startedMs) > sinceMs)
    if (later.length >= STEPS) return steps.map(([, , endedMs]) => Number(endedMs))
    throw new Error(program.said.replace(/^served .*\n/gm, '').slice(-2_000))
  })
}

const CASES = [
  ['paused', 'logins and TLS'],
  ...deepOnly(['paused', 'no logins'], ['killed', 'logins and TLS'], ['stopped', 'no logins']),
  ['killed', 'no logins'],
] as const

for (const [fault, security] of CASES) {
  const title = `conformance: Sentinel clients, ${security}: the named node is ${fault}: all go on`
  const run = async () => {
    const own = new Cleanup()
    try {
      const { cluster, login, named } = await startNodes(own, security !== 'no logins')
      const first = await named()
      // It is hardest for clients if the named node is also the first of their Sentinels.
      const addresses = [...new Set([first.address, ...cluster.addresses])].join()
      const running = runners.flatMap(({ clients, command: [file, ...args] }) => {
        const program = new Program(own, file!, [...args, addresses, ...login])
        return clients.map((client) => ({ program, client }))
      })
      const served = (sinceMs: number) =>
        Promise.all(running.map(({ program, client }) => untilServed(program, client, sinceMs)))
      await served(0)
      const failing = await named()
      const failedMs = Date.now()
      await FAULTS[fault](failing)
      const ends = await served(Date.now())
      const figures = ends.map((all, at) => {
        const gaps = all.map((ms, i) => (ms > failedMs ? ms - all[i - 1]! : 0))
        return `${running[at]!.client} ${(Math.max(...gaps) / 1000).toFixed(1)} s`
      })
      const load = `load ${loadavg()[0]!.toFixed(1)}`
      if (IS_DEEP) process.stderr.write(`${fault}, ${security}, ${load}: ${figures.join(', ')}\n`)
    } finally {
      await own.run()
    }
  }
  testOnUnix('signals')(title, run, TEST_MS)
}
