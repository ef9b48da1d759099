import { execFile, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { cassio, Program } from '../integration/hosts'
import { Cluster } from '../integration/processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { amount } from '../seed'
import { byTier, deepOnly, IS_DEEP } from '../tiers'

/** Consul's client libraries, unchanged. The search has two agents and three nodes for them. */

const SOURCES = join(__dirname, 'consul')
const PYTHON = process.env.CASSIO_TEST_PYTHON ?? 'python3'
/** With empty caches, the build takes 45 s of processor time. */
const BUILD_MS = 300_000
/** A proxy that cannot be reached may never answer. Go keeps what it has fetched in this time. */
const PROBE_MS = 10_000
const HOLD_SECONDS_MAX = 120
/** Go must not fetch a newer toolchain. */
const IN_SOURCES = { cwd: SOURCES, env: { ...process.env, GOTOOLCHAIN: 'local' } }

function leftOut(needs: string): jest.It {
  process.stderr.write(`left out, since it needs ${needs}\n`)
  return test.skip
}

function testIf(needs: string, program: string, args: string[]): jest.It {
  const { status } = spawnSync(program, args, { ...IN_SOURCES, timeout: PROBE_MS, stdio: 'ignore' })
  return status === 0 ? test : leftOut(needs)
}

const testGo = IS_DEEP
  ? testIf('Go 1.26.7 or later and its module proxy', 'go', ['mod', 'download'])
  : leftOut('time to compile Go: npm run test:deep -- consul')
const testPython = testIf('py-consul', PYTHON, ['-c', 'from consul import Consul'])

const cleanup = new Cleanup()
const ports: string[] = []
const agents: string[] = []
let cluster: Cluster
let building: Promise<string> | undefined

async function expectDone(program: string, ...args: string[]): Promise<void> {
  const running = new Program(cleanup, program, args)
  await running.ended
  await running.says('done')
}

function goProgram(): Promise<string> {
  building ??= cleanup.directory().then(async (directory) => {
    const path = join(directory, 'client')
    await promisify(execFile)('go', ['build', '-buildvcs=false', '-o', path], IN_SOURCES)
    return path
  })
  return building
}

beforeAll(async () => {
  cluster = await Cluster.start(cleanup, byTier({ nodes: 1, rf: 1 }, { nodes: 3, rf: 3 }))
  for (const host of ['h1', ...deepOnly('h2')]) {
    const port = String(await freePorts(1))
    const listen = `${LOCAL_HOST}:${port}`
    const own = ['--host', host, '--address', LOCAL_HOST, '--listen', listen, '--dns', 'off']
    cassio(cleanup, ['agent', '--contact', cluster.addresses.join(), '--writable', 'app/', ...own])
    await until(`${host} is registered`, async () => {
      return (await (await fetch(`http://${listen}/v1/catalog/nodes`)).text()).includes(`"${host}"`)
    })
    ports.push(port)
    agents.push(listen)
  }
})

afterAll(() => cleanup.run())

testGo(
  'conformance: Consul for Go: its ordinary calls, and a semaphore through two agents',
  async () => {
    await expectDone(await goProgram(), 'calls', agents[0]!)
    await expectDone(await goProgram(), 'semaphore', ...agents)
  },
  BUILD_MS,
)

testPython('conformance: py-consul: its ordinary calls', () =>
  expectDone(PYTHON, join(SOURCES, 'calls.py'), LOCAL_HOST, ports[0]!),
)

test('conformance: consul for Node: its ordinary calls', () =>
  expectDone(process.execPath, join(SOURCES, 'calls.mjs'), LOCAL_HOST, ports[0]!))

testGo(
  'conformance: Consul for Go: a node is killed: the holder keeps its lock, and hands it on',
  async () => {
    const ask = async (path: string, method = 'GET') =>
      (await (await fetch(`http://${agents[1]}/v1/${path}`, { method })).json()) as {
        Session?: string
        LockIndex?: number
        Name?: string
      }[]
    const holder = new Program(cleanup, await goProgram(), ['lock', agents[0]!])
    await holder.says('holds')
    const waiter = new Program(cleanup, await goProgram(), ['lock', agents[1]!])
    await until('the second one waits', async () => (await ask('session/node/h2')).length === 1)
    const [before] = await ask('kv/app/leader')

    await cluster.nodes[0]!.kill()
    // An amount of 10 outlasts the times to live of both the session and the agent's lease.
    const wait = `${Math.min(amount(4), HOLD_SECONDS_MAX)}s`
    const { headers } = await fetch(`http://${agents[1]}/v1/kv/app/leader`)
    const [after] = await ask(`kv/app/leader?index=${headers.get('x-consul-index')}&wait=${wait}`)
    expect(after).toMatchObject({ Session: before!.Session, LockIndex: 1 })
    expect([holder.said, waiter.said]).toEqual(['holds\n', ''])

    expect(await holder.stop('SIGTERM')).toBe(0)
    await waiter.says('holds')
    const [next] = await ask('kv/app/leader')
    expect(next!.LockIndex).toBe(2)
    await ask(`session/destroy/${next!.Session}`, 'PUT')
    await waiter.says('lost')
  },
  BUILD_MS,
)
