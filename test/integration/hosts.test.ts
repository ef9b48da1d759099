import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { main } from '../../packages/cli/src/main'
import { fakeIo } from '../../packages/cli/test/fake-io'
import { deepTest } from '../tiers'
import { cassio, startNode } from './hosts'
import { Cleanup, LOCAL_HOST, until } from './world'

const cleanup = new Cleanup()
let contact: string[]

beforeAll(async () => {
  contact = ['--contact', (await startNode(cleanup)).contact]
})
afterAll(() => cleanup.run())

/** Runs a command in this process. */
async function run(line: string, flags = contact) {
  const io = fakeIo()
  const code = await main([...line.split(' '), ...flags], io)
  return { code, out: io.out(), err: io.err() }
}

function service(line: string, ...command: string[]) {
  const place = ['--host', 'h1', '--address', LOCAL_HOST]
  return cassio(cleanup, ['service', ...line.split(' '), ...place, ...contact, '--', ...command])
}

deepTest(
  'service: a program reports, and gets a signal: it drains first; its exit code',
  async () => {
    const follower = cassio(cleanup, ['services', 'web', '--follow', '--all', '--json', ...contact])
    await follower.says('"ready"')
    // The program ends only when 'draining' was seen: a stalled follower may skip a brief status.
    const seen = join(await cleanup.directory(), 'seen')
    const program = `
    const endIfSeen = () => fs.existsSync(${JSON.stringify(seen)}) && process.exit(7)
    process.on('SIGTERM', () => setInterval(endIfSeen, 10))
    fetch(process.env.CASSIO_CHECK_URL + '/pass', { method: 'PUT' })
    setTimeout(() => {}, 120_000)`
    const flags = 'web --port 80 --tag v2 --check ttl:2m --check run:true --drain 100ms'
    const web = service(flags, process.execPath, '-e', program)
    await follower.says('"passing"')
    expect((await run('services')).out).toMatch(/web +h1 +web-80 +127.0.0.1:80 +passing +v2/)
    expect((await run('service --maintenance on web new disk --host h1')).code).toBe(0)
    await follower.says('"reason":"new disk"')
    expect(await run('services web --json')).toMatchObject({ code: 1, out: '' })
    const ended = web.stop('SIGTERM')
    await follower.says('"draining"')
    writeFileSync(seen, '')
    expect(await ended).toBe(7)
    await follower.says('"delete"')
    expect(follower.said).toMatch(/"set".*"draining"\}\n\{"event":"delete".*\n$/)
    expect(await follower.stop('SIGINT')).toBe(0)
  },
)

test('service: a program ends, is killed, or is missing: the exit code says so', async () => {
  const all = [
    service('a', 'sh', '-c', 'exit 5'),
    service('b', 'sh', '-c', 'kill -9 $$'),
    service('c', './no such program'),
  ]
  expect(await Promise.all(all.map(({ ended }) => ended))).toEqual([5, 137, 2])
  await all[2]!.says('cannot be started (ENOENT)')
  expect((await run('services --all')).code).toBe(1)
})

test('agent: settings in UTF-16 with CRLF: its host, labels and services are listed', async () => {
  const path = join(await cleanup.directory(), 'agent.yaml')
  const lines = [
    '\ufeffhost: 007',
    `address: ${LOCAL_HOST}`,
    `listen: ${LOCAL_HOST}:0`,
    'dns: off',
    'labels: { disk: ssd }',
    'services:',
    "  - { name: db, port: 5432, check: 'run:echo slow; exit 1', meta: { version: 1.10 } }",
  ]
  writeFileSync(path, Buffer.from(lines.join('\r\n'), 'utf16le'))
  const agent = cassio(cleanup, ['agent', '--config', path, ...contact])
  await agent.says('"listening"')
  const at = ['--agent', /"listen":"([^"]+)"/.exec(agent.said)![1]!]
  await until('the agent is up to date', async () => (await run('agent status', at)).code === 0)
  await until('db is listed', async () => (await run('services db')).code === 0)
  expect((await run('agent status', at)).out).toMatch(
    /db +db-5432 +warning +yes +exit code 1: slow/,
  )
  expect(JSON.parse((await run('agent status --json', at)).out).host).toBe('007')
  expect(JSON.parse((await run('services db --json')).out).meta).toEqual({ version: '1.10' })
  expect((await run('services DB')).code).toBe(0)
  expect((await run('hosts --label disk=ssd')).out).toMatch(/007 +127.0.0.1 +disk=ssd/)
  expect((await run('hosts --label disk=hdd')).code).toBe(1)
  const second = cassio(cleanup, ['agent', '--config', path, '--listen', at[1]!, ...contact])
  expect(await second.ended).toBe(3)
  await second.says('Is another agent or Consul running?')
  expect((await run('services db')).code).toBe(0)
  expect(await agent.stop('SIGTERM')).toBe(0)
  expect((await run('hosts')).code).toBe(1)
  expect((await run('agent status', at)).err).toContain('no agent answers')
})

test('agent: settings with mistakes: all are reported with their lines', async () => {
  const path = join(await cleanup.directory(), 'agent.yaml')
  writeFileSync(path, 'lisen: x\nsecret: hush\nservices:\n  - name: web\n    port: http\nmirror:\n')
  const { code, err } = await run('agent', ['--config', path, ...contact])
  expect(code).toBe(2)
  expect(err).toMatch(/1: .*mean listen.*\n.*2: .*secret-file.*\n.*4: port .*\n.*6: mirror has no/)
  expect(err).not.toContain('hush')
})
