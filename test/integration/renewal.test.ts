/** @jest-sandbox */
import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { createAuthority, createClientCertificate, secretAuthorities } from '@cassiopeia/env'
import { byTier } from '../tiers'
import { cassio, Program } from './hosts'
import { CASSIO } from './processes'
import { CLIENT_DEADLINES, Cleanup, freePorts, LOCAL_HOST, until } from './world'

// The tests spend most of their time waiting for an expiry, so they run together.
const cleanup = new Cleanup()
afterAll(() => cleanup.run())

const deepConcurrentTest = byTier(test.skip, test.concurrent)

const SECRET = 'a secret that is long enough'
const DAY_MS = 86_400_000
/**
 * How long a token or certificate is valid. A program renews it up to a second after two thirds of
 * this time, which leaves four seconds for a stall.
 */
const LIFE_MS = 15_000
const PLACE = ['--host', 'h1', '--address', LOCAL_HOST]
const LISTEN = ['--listen', `${LOCAL_HOST}:0`, '--dns', 'off']

/** A node that trusts `authority` for its clients, and has the user 'web'. */
async function startSecureNode() {
  const directory = await cleanup.directory()
  const write = (name: string, text: string) => {
    writeFileSync(join(directory, name), text, { mode: 0o600 })
    return join(directory, name)
  }
  const authority = createAuthority({ days: 1 })
  const contact = `${LOCAL_HOST}:${await freePorts(1)}`
  const node = new Program(cleanup, process.execPath, [
    ...[CASSIO, 'node', '--listen', contact, '--members', contact],
    ...['--data', join(directory, 'data'), '--secret-file', write('secret', SECRET)],
    ...['--tls-ca', write('clients.crt', authority.cert), '--audit-log', join(directory, 'audit')],
  ])
  await node.says('"formed"')
  const root = new CassioClient({ contactPoints: [contact], secret: SECRET, ...CLIENT_DEADLINES })
  cleanup.add(() => root.disconnect())
  await root.connect()
  await root.access.addUser('web', { grants: [{ kind: 'write', prefix: '' }], byCertificate: true })
  const ca = await secretAuthorities([SECRET])
  const flags = ['--contact', contact, '--tls-ca', write('ca.crt', ca)]
  return { directory, write, authority, root, flags }
}

/** A directory whose files change together, by the swap of a link, as Kubernetes mounts secrets. */
class MountedSecret {
  private versions = 0

  constructor(private readonly directory: string) {
    mkdirSync(directory)
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  publish(files: Readonly<Record<string, string>>): void {
    this.versions += 1
    const version = `..${this.versions}`
    mkdirSync(this.path(version))
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(this.path(`${version}/${name}`), text, { mode: 0o600 })
      if (this.versions === 1) symlinkSync(`..data/${name}`, this.path(name))
    }
    symlinkSync(version, this.path('..next'))
    renameSync(this.path('..next'), this.path('..data'))
  }
}

// Only the search runs this, because a stall of four seconds fails it. The server's
// `cluster/access/renewal.slow.test.ts` replaces tokens in simulated time.
deepConcurrentTest('renewal: three new tokens and two new certificates: no error', async () => {
  const { directory, write, authority, root, flags } = await startSecureNode()
  const mount = new MountedSecret(join(directory, 'mount'))
  const names = ['service', 'agent', 'render', 'watch']
  const issue = (ttlMs: number) =>
    Promise.all(names.map(() => root.access.issueToken({ user: 'web', ttlMs })))
  const certify = (ms: number) => createClientCertificate(authority, 'web', { days: ms / DAY_MS })
  // The first credentials outlast the start of the programs on any machine.
  const first = await issue(DAY_MS)
  let tokens = first
  let certified = certify(DAY_MS)
  const publish = () => {
    const files = names.map((name, index) => [name, `${tokens[index]!.token}\n`])
    mount.publish({ ...Object.fromEntries(files), ...certified })
  }
  const areTokensUsed = () => {
    const audit = readFileSync(join(directory, 'audit'), 'utf8').split('\n')
    const logins = audit.filter((line) => line.includes('"event":"login"')).join()
    return tokens.every(({ id }) => logins.includes(id))
  }
  const start = (name: string, ...args: string[]) =>
    cassio(cleanup, [
      ...[name, ...args, ...flags, '--token-file', mount.path(name)],
      ...['--tls-cert', mount.path('cert'), '--tls-key', mount.path('key')],
    ])
  publish()
  const page = join(directory, 'page')
  const template = write('page.tmpl', '{{ keys["motd"] | default: "" }}')
  const programs = {
    service: start('service', 'web', '--port', '80', ...PLACE),
    agent: start('agent', ...LISTEN, ...PLACE),
    render: start('render', template, page, '--spread', '0'),
    watch: start('watch', '--key', 'motd'),
  }
  const leases = async () => (await root.leases()).map(({ state, fence }) => `${state} ${fence}`)
  await until('the host and the service are listed', async () => (await leases()).length === 2)
  await until('the watch has begun', async () => {
    await root.set('motd', 'start')
    return programs.watch.said.includes('start')
  })
  const before = await leases()
  const step = async (number: number) => {
    await root.set('motd', `step ${number}`)
    await until('the page is current', () => readFileSync(page, 'utf8') === `step ${number}`)
  }

  const change = async (number: number, ttlMs: number) => {
    tokens = await issue(ttlMs)
    publish()
    if (number === 1) for (const { id } of first) await root.access.revokeToken(id)
    await until(`all four use token ${number}`, areTokensUsed)
    await step(number)
  }

  await until('all four are logged in', areTokensUsed)
  certified = certify(1.5 * LIFE_MS)
  await change(1, LIFE_MS)
  await change(2, 1.5 * LIFE_MS)
  const endMs = tokens.at(-1)!.expiresAtMs
  certified = certify(DAY_MS)
  await change(3, DAY_MS)
  // A node ends the connections of an expired token or certificate within two seconds.
  await until('the short-lived credentials have expired', () => Date.now() > endMs + 2_000)
  await step(4)
  await programs.watch.says('step 4')

  expect(await leases()).toEqual(before)
  expect(await root.access.refusals()).toEqual([])
  expect(programs.watch.said.match(/step \d/g)).toEqual(['step 1', 'step 2', 'step 3', 'step 4'])
  for (const [name, program] of Object.entries(programs)) {
    expect([name, program.said]).toEqual([name, expect.not.stringMatching(/warn|error|login/i)])
    expect([name, await program.stop('SIGINT')]).toEqual([name, 0])
  }
})

deepConcurrentTest(
  'renewal: the file is renewed too late: the commands say why, and go on',
  async () => {
    const { write, root, flags } = await startSecureNode()
    const issue = async () => (await root.access.issueToken({ user: 'web', ttlMs: DAY_MS })).token
    const first = await issue()
    const login = [...flags, '--token-file', write('token', first)]
    const agent = cassio(cleanup, ['agent', ...LISTEN, ...PLACE, '--ttl', '1s', ...login])
    const watch = cassio(cleanup, ['watch', '--key', 'motd', ...login])
    await until('the host is listed', () => root.has('hosts/h1'))
    await until('the watch has begun', async () => {
      await root.set('motd', 'before')
      return watch.said.includes('before')
    })
    write('token', '')
    await root.access.revokeToken(first)
    for (const each of [agent, watch]) await each.says('the token was revoked; no new credentials')
    await root.set('motd', 'meanwhile')
    await until('the host is gone', async () => !(await root.has('hosts/h1')))
    write('token', await issue())
    await watch.says('meanwhile')
    await agent.says('logged in again')
    await until('the host is back', () => root.has('hosts/h1'))
  },
)
