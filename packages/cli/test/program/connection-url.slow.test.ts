import { execFileSync, spawn } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { createAuthority } from '@cassiopeia/env'
import type { Variables } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { main } from '../../src/main'
import { fakeIo } from '../fake-io'

const PASSWORD = 'hunter/2@#:?"-made-up'
const folder = mkdtempSync(join(tmpdir(), 'cassio-url-'))
const [caFile, secretFile] = [join(folder, 'ca.crt'), join(folder, 'secret')]
let cluster: Awaited<ReturnType<typeof start>>
let root: CassioClient
let host: string

const start = () => startCluster({ nodes: 1, node: { secret: PASSWORD } })
const urlOf = (user: string, rest = '') => `cassio://${user}:${PASSWORD}@${host}${rest}`

beforeAll(async () => {
  cluster = await start()
  host = cluster.contactPoints[0]!
  root = new CassioClient(urlOf('default', '?timeoutMs=60000'), { connectTimeoutMs: 60_000 })
  await root.connect()
  await root.keyspaces.create('shop')
  const grants = [{ kind: 'write', prefix: '', keyspace: '*' }] as const
  await root.access.addUser('ann', { password: PASSWORD, grants })
  await root.set('k', 'plain')
  await root.keyspace('shop').set('k', 'shop')
  writeFileSync(caFile, await cluster.ca())
  writeFileSync(secretFile, `\ufeff${PASSWORD}\r\n`)
}, 120_000)
afterAll(async () => {
  await root.disconnect()
  await cluster.close()
  rmSync(folder, { recursive: true })
})

async function command(args: string[], variables: Record<string, string> = {}): Promise<string> {
  const io = fakeIo('', { CASSIO_DEBUG: '1', ...variables })
  await main([...args, '--timeout-ms', '60000'], io)
  expect(io.out() + io.err()).not.toContain('hunter')
  return io.out() + io.err()
}

async function read(variables: Variables, own: ClientOptions = {}): Promise<unknown> {
  const options = { timeoutMs: 60_000, connectTimeoutMs: 60_000, ...own }
  const client = CassioClient.fromEnv(options, variables)
  try {
    await client.connect()
    return await client.get('k').catch((error) => error.code)
  } finally {
    await client.disconnect()
  }
}

test('url: the same variables: the SDK and the command agree', async () => {
  const asAnn = { CASSIO_USER: 'ann', CASSIO_PASSWORD_FILE: secretFile, CASSIO_TLS_CA: caFile }
  const cases: [Record<string, string>, string][] = [
    [{ CASSIO_URL: ` "${urlOf('default', '/shop')}" `, CASSIO_USER: 'nobody' }, 'shop'],
    [{ CASSIO_URL: urlOf('ann', `?ca=${caFile}`).replace('cassio', 'cassios') }, 'plain'],
    [{ CASSIO_URL: `cassio://${host}/shop`, CASSIO_SECRET: PASSWORD }, 'shop'],
    [{ CASSIO_CONTACT: host, ...asAnn }, 'plain'],
    [{ CASSIO_URL: urlOf('default', '?consistency=THREE') }, 'CASSIO_'],
  ]
  for (const [variables, expected] of cases) {
    expect(await read(variables)).toContain(expected)
    expect(await command(['get', 'k'], variables)).toContain(expected)
  }
  const inFile = { CASSIO_URL: host, CASSIO_SECRET_FILE: secretFile, CASSIO_KEYSPACE: 'shop' }
  expect(await read({ ...inFile, CASSIO_USER: '' })).toBe('shop')
}, 120_000)

test('url: flags override it, and --contact overrides CASSIO_URL', async () => {
  const contact = ['--contact', urlOf('default', '/shop')]
  expect(await command(['get', 'k', ...contact], { CASSIO_URL: 'wrong://' })).toContain('shop')
  expect(await command(['get', 'k', '--keyspace', 'default', ...contact])).toContain('plain')
  expect(await command(['status', '--json', ...contact])).toContain(host)
})

test('url: mistakes: a clear message without the password', async () => {
  const url = urlOf('ann')
  await expect(read({ CASSIO_URL: url })).rejects.toMatchObject({ code: 'CASSIO_UNAUTHORIZED' })
  await expect(read({})).rejects.toThrow('set CASSIO_URL')
  expect(() => new CassioClient(`${url}?ca=${folder}/none`)).toThrow('the CA file cannot be read')
  for (const json of [[], ['--json']]) {
    expect(await command(['get', 'k', `--contcat=${url}`, ...json])).toContain('unknown option')
    expect(await command([url, ...json])).toContain('unknown command')
    expect(await command(['get', 'k', '--contact', `${url}x`, ...json])).toContain('address 1')
  }
})

test('url: a URL object works, and an unset string is refused', async () => {
  const url = new URL(`cassio://default:${encodeURIComponent(PASSWORD)}@${host}/shop`)
  expect(() => new CassioClient(undefined as never, {})).toThrow('string before the options')
  const client = new CassioClient(url as never, { timeoutMs: 60_000, connectTimeoutMs: 60_000 })
  await client.connect()
  expect(await client.get('k')).toBe('shop')
  await client.disconnect()
})

test("url: the program's own login or TLS function: the named CA still counts", async () => {
  const ann = { user: 'ann', password: PASSWORD }
  for (const secret of [{ CASSIO_SECRET: PASSWORD }, { CASSIO_SECRET_FILE: `${folder}/none` }]) {
    expect(await read({ CASSIO_URL: host, CASSIO_TLS_CA: caFile, ...secret }, ann)).toBe('plain')
  }
  for (const tls of [{ ca: undefined }, () => ({ ca: undefined })]) {
    expect(await read({ CASSIO_URL: urlOf('ann', `?ca=${caFile}`) }, { tls })).toBe('plain')
  }
})

test('url: the user or the password is an option: the other one is kept', async () => {
  const url = `cassio://${host}?ca=${caFile}`
  const cases: [Variables, ClientOptions][] = [
    [{ CASSIO_URL: urlOf('ann', `?ca=${caFile}`) }, { user: 'ann' }],
    [{ CASSIO_URL: url, CASSIO_PASSWORD_FILE: secretFile }, { user: 'ann' }],
    [{ CASSIO_URL: url, CASSIO_USER: 'ann', CASSIO_TOKEN: 'other' }, { password: PASSWORD }],
    [{ CASSIO_URL: `cassio://default@${host}` }, { password: PASSWORD }],
    [{ CASSIO_URL: `cassio://:old@${host}` }, { password: PASSWORD }],
    [{ CASSIO_URL: `cassio://:old@${host}?ca=${caFile}` }, { password: () => PASSWORD }],
  ]
  for (const [variables, own] of cases) expect(await read(variables, own)).toBe('plain')
  await expect(read({ CASSIO_URL: url }, { password: PASSWORD })).rejects.toThrow('needs user')
}, 120_000)

test('url: the CA file is replaced: the client reads it again', async () => {
  const path = join(folder, 'replaced.crt')
  writeFileSync(path, createAuthority({ days: 1 }).cert)
  const client = new CassioClient(urlOf('ann', `?ca=${path}`), { connectTimeoutMs: 60_000 })
  await expect(client.connect()).rejects.toThrow('not signed by a trusted CA')
  writeFileSync(path, Buffer.from(`\ufeff${await cluster.ca()}`, 'utf16le'))
  await client.connect()
  await client.disconnect()
})

/** The first login fails, so the client reads its files again for the second. */
async function connectTwice(ca: string, between: () => void = () => {}): Promise<void> {
  let password = 'an outdated password'
  const options = { password: () => password, connectTimeoutMs: 60_000 }
  const client = new CassioClient(`cassio://ann@${host}?ca=${ca}`, options)
  between()
  await expect(client.connect()).rejects.toThrow('password is wrong')
  password = PASSWORD
  await client.connect()
  await client.disconnect()
}

test('url: the CA file is removed: a new password still logs in', async () => {
  const path = join(folder, 'temporary.crt')
  writeFileSync(path, await cluster.ca())
  await connectTwice(path, () => rmSync(path))
}, 120_000)

test('url: a relative path, and the program changes its directory: the file stays', async () => {
  const [start, other] = [process.cwd(), mkdtempSync(join(folder, 'other-'))]
  writeFileSync(join(other, 'ca.crt'), createAuthority({ days: 1 }).cert)
  process.chdir(folder)
  await connectTwice('ca.crt', () => process.chdir(other)).finally(() => process.chdir(start))
}, 120_000)

test('url: the CA file is DER: the error says how to convert it', async () => {
  const path = join(folder, 'ca.der')
  writeFileSync(path, new X509Certificate(await cluster.ca()).raw)
  await expect(read({ CASSIO_URL: urlOf('ann', `?ca=${path}`) })).rejects.toThrow('-inform der')
})

const onLinux = process.platform === 'linux' ? test : test.skip

onLinux(
  'url: the CA file is a pipe: it is read once',
  async () => {
    const path = join(folder, 'pipe')
    execFileSync('mkfifo', [path])
    // The later writes are empty, so that a second read fails the test and does not block it.
    const script = 'cat "$0" > "$1"; read _; while :; do : > "$1"; done'
    const writer = spawn('sh', ['-c', script, caFile, path])
    await connectTwice(path, () => writer.stdin.end()).finally(() => writer.kill())
  },
  120_000,
)

onLinux(
  'url: in --contact: the process list does not show the password',
  async () => {
    const cassio = join(__dirname, '..', '..', 'bin', 'cassio.js')
    const args = ['shell', '--timeout-ms', '60000', '--contact', urlOf('default')]
    const child = spawn(process.execPath, [cassio, ...args])
    const ended = once(child, 'exit')
    child.stdin.write('get k\n')
    await once(child.stdout, 'data')
    const title = readFileSync(`/proc/${child.pid}/cmdline`, 'utf8')
    child.stdin.end()
    await ended
    expect(title).toContain(`cassio://***@${host}`)
    expect(title).not.toContain('hunter')
  },
  120_000,
)

test('url: a level that only reads and writes have: watch runs, unless it is typed', async () => {
  const variables = { CASSIO_URL: urlOf('default', '?consistency=ONE') }
  const words = ['watch', 'watched', '--limit', '1']
  let text: string | undefined
  const watching = command(words, variables).then((printed) => {
    text = printed
  })
  while (text === undefined) await root.set('watched', 1)
  await watching
  expect(text).toBe('"watched"\t1\n')
  expect(await command([...words, '--consistency', 'ONE'], variables)).toContain('CASSIO_INVALID')
}, 120_000)
