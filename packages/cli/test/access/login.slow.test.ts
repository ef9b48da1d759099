import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { CassioClient } from '@cassiopeia/client'
import { withCommandFirst } from '../../src/commands/login-options'
import { sortSharedFlags } from '../../src/commands/verb'
import { askHiddenOnTerminal } from '../../src/process/ask-on-terminal'
import { fakeIo } from '../fake-io'
import { CommandWorld, run, SECRET, savedForms } from './command-world'

const PASSWORD = 'pässword with spaces'
const world = new CommandWorld()
const certs = join(world.directory, 'certs')
const files = { ca: '', password: '', token: '', secret: '', settings: '' }
const texts = { ca: '', token: '' }
const certificate = `--tls-cert ${certs}/client-ryan.crt --tls-key ${certs}/client-ryan.key`

beforeAll(async () => {
  await run(`cert create-ca --dir ${certs}`)
  await run(`cert create-client ryan --dir ${certs}`)
  await world.start({ node: { tlsCa: join(certs, 'ca.crt') } })
  texts.ca = (await run('cert ca', { CASSIO_SECRET: SECRET })).out
  files.ca = world.write('ca.crt', texts.ca)
  files.password = world.write('password', `${PASSWORD}\n`)
  files.secret = world.write('secret', SECRET)
  const listen = world.cluster.contactPoints[0]
  files.settings = world.write('node.yaml', `listen: ${listen}\nsecret-file: secret\n`)
  await world.run(`users add ryan --certificate --password-file ${files.password}`)
  await world.run('shell', undefined, 'grant ryan write orders/\nset orders/1 a\nset other b\n')
  texts.token = (await world.run('token --user ryan')).out
  files.token = world.write('token', texts.token)
})
afterAll(() => world.close())

/** Replaces `$name` by the path of that file. */
function filled(text: string): string {
  return text.replace(/\$(\w+)/g, (_, name: keyof typeof files) => files[name])
}

function asRyan(line: string, input = '') {
  const login = { CASSIO_USER: 'ryan', CASSIO_PASSWORD: PASSWORD, CASSIO_TLS_CA: files.ca }
  return world.run(line, login, input)
}

describe('login', () => {
  test.each<[string, Record<string, string>, string]>([
    ['', {}, 'secret'],
    ['--user ryan --password-file $password', {}, 'password'],
    ['--user ryan --password-file $password', { CASSIO_SECRET: SECRET }, 'password'],
    ['', { CASSIO_USER: 'ryan', CASSIO_PASSWORD: PASSWORD, CASSIO_SECRET: SECRET }, 'password'],
    ['--token-file $token', { CASSIO_USER: 'other', CASSIO_PASSWORD: 'other' }, 'token'],
    ['', { CASSIO_TOKEN_FILE: '$token' }, 'token'],
    [certificate, { CASSIO_SECRET: SECRET }, 'certificate'],
    ['--secret-file $secret', { CASSIO_USER: 'ryan', CASSIO_PASSWORD: PASSWORD }, 'secret'],
    // The variables of a node's container.
    ['', { CASSIO_SECRET: SECRET, CASSIO_TLS_CERT: 'x', CASSIO_TLS_CA: 'x' }, 'secret'],
  ])(
    'case %#, beside settings with a secret: logs in as expected',
    async (flags, given, method) => {
      const variables = Object.entries(given).map(([name, text]) => [name, filled(text)])
      const line = filled(`${flags} whoami --json --config $settings`).trim()
      const { out, err } = await run(line, Object.fromEntries(variables))
      expect(err).toBe('')
      expect(JSON.parse(out)).toMatchObject({ method, isRoot: method === 'secret' })
    },
  )

  test.each<[string, Record<string, string>, string]>([
    ['--user ryan', {}, 'the user ryan needs a password'],
    ['--password-file $password', {}, 'a password needs a user'],
    ['--tls', { CASSIO_PASSWORD: 'a' }, 'a password needs a user'],
    ['--tls', { CASSIO_PASSWORD: 'a', CASSIO_TOKEN: 'b' }, 'both a password and a token'],
    ['--user ryan --secret-file $secret', {}, 'logs in as root'],
    ['--token-file $ca', {}, 'CASSIO_UNAUTHORIZED'],
    ['--tls-ca $password', {}, '--tls-ca: '],
    ['--tls-cert $ca', {}, 'go together'],
    ['--tls', { CASSIO_TLS: 'yes' }, 'CASSIO_TLS must be one of'],
  ])('%s %j: refused, although the secret is available', async (flags, variables, message) => {
    const { code, err } = await run(filled(`get other ${flags} --config $settings`), variables)
    expect([code, err]).toEqual([2, expect.stringContaining(message)])
  })

  test("without the CA: the advice names the command's flag", async () => {
    const { err } = await world.run(filled('whoami --token-file $token'), {})
    expect(err).toContain('by --tls-ca FILE')
  })

  test.each([0, 1, 2, 3, 4])(
    'files as editors save them, form %i: the same login',
    async (form) => {
      const saved = (name: string, text: string) => world.write(name, savedForms(text)[form]![1])
      const ca = `--tls-ca ${saved('ca2', texts.ca)}`
      for (const flags of [
        `--user ryan --password-file ${saved('password2', PASSWORD)} ${ca}`,
        `--token-file ${saved('token2', texts.token)} ${ca}`,
        `--secret-file ${saved('secret2', SECRET)} ${ca}`,
      ]) {
        expect(await world.run(`get orders/1 ${flags}`, {})).toEqual({
          code: 0,
          out: '"a"',
          err: '',
        })
      }
    },
  )

  test('token: a user gets its own, and never the token that is made from the secret', async () => {
    const variables = { CASSIO_SECRET: SECRET, CASSIO_USER: 'ryan', CASSIO_PASSWORD: PASSWORD }
    expect((await world.run('token', variables)).out).toMatch(/^cassio2_/)
    const byFlags = filled('token --user ryan --password-file $password --tls-ca $ca')
    expect((await world.run(byFlags, {})).out).toMatch(/^cassio2_/)
  })

  test('the prompt for a password: does not show what is typed', async () => {
    const io = fakeIo()
    const input = Object.assign(new PassThrough(), { isTTY: true })
    const errors = Object.assign(io.errors, { isTTY: true })
    const answer = askHiddenOnTerminal({ ...io, input, errors })!('Password: ')
    input.write('hidden\r')
    expect(await answer).toBe('hidden')
    expect(io.err() + io.out()).toMatch(/^Password: \n?$/)
  })
})

describe('a user with one prefix', () => {
  test('verbs within it work, and nodes record no refusal', async () => {
    const refusals = async () => (await world.run('users refusals --json')).out
    const before = await refusals()
    const backup = join(world.directory, 'orders.jsonl')
    const lines = [
      'set orders/2 b',
      'incr orders/n',
      'scan',
      'where orders/2',
      'explain orders/2',
      'gate orders/gate open',
      `export ${backup} --prefix orders/`,
      `import ${backup} --verify --extra`,
      'delete-prefix orders/2 --yes',
    ]
    const { code, out, err } = await asRyan('shell', lines.join('\n'))
    expect([code, err]).toEqual([0, expect.stringMatching(/^.*not show one moment.*backup.*\n$/)])
    expect(out).not.toContain('other')
    expect(await refusals()).toBe(before)
  })

  test.each(['export FILE', 'export FILE --prefix order --format csv', 'delete-all --yes'])(
    '%s would cover only part of the keys: refused, and nothing is done',
    async (line) => {
      const path = join(world.directory, 'partial')
      const { code, err } = await asRyan(`${line.replace('FILE', path)} --json`)
      expect([code, JSON.parse(err).error.code]).toEqual([2, 'CASSIO_FORBIDDEN'])
      expect([existsSync(path), existsSync(`${path}.part`)]).toEqual([false, false])
      expect((await world.run('get orders/1')).code).toBe(0)
    },
  )

  test('import --verify --extra would look at only a part: refused', async () => {
    const path = world.write('orders.csv', 'key,value\norders/1,book\n')
    const { code, err } = await asRyan(`import ${path} --verify --extra`)
    expect([code, err]).toEqual([
      2,
      expect.stringContaining('--extra covers all keys, but the user'),
    ])
  })

  test('SDK: a forbidden call fails alone, and scans and watches leave other keys out', async () => {
    const { contactPoints } = world.cluster
    const client = new CassioClient({ contactPoints, token: texts.token, tls: { ca: texts.ca } })
    try {
      await client.connect()
      const watch = client.watch()
      await watch.started
      await world.run('set other c')
      const keys = ['orders/t1', 'forbidden', 'orders/t2']
      const outcomes = await Promise.allSettled([
        ...keys.map((key) => client.transaction((each) => each.set(key, 1))),
        client.withPrefix('else/').get('k'),
        client.coordination.lock('else/lock'),
        client.files.list().next(),
      ])
      const codes = outcomes.map((each) => (each.status === 'rejected' ? each.reason.code : 'ok'))
      const no = 'CASSIO_FORBIDDEN'
      expect(codes).toEqual(['ok', no, 'ok', no, no, no])
      expect((await watch.next()).value).toMatchObject({ key: expect.stringMatching(/^orders\/t/) })
      await watch.return()
      for await (const key of client.keys()) expect(key).toMatch(/^orders\//)
    } finally {
      await client.disconnect()
    }
  })

  test('a refusal is printed once, with the grant to type', async () => {
    const { code, err } = await asRyan('get other')
    expect([code, err.match(/CASSIO_FORBIDDEN/g)]).toEqual([2, ['CASSIO_FORBIDDEN']])
    expect(err).toContain('cassio grant ryan read PREFIX')
  })
})

describe('cert', () => {
  test('keys are private, and no file is replaced', async () => {
    const made = await run(`cert create-node db1.example:9000 10.0.0.1 --dir ${certs} --json`)
    const { key } = JSON.parse(made.out)
    expect([key, statSync(key).mode & 0o777]).toEqual([`${certs}/node-db1.example.key`, 0o600])
    for (const line of ['create-ca', 'create-node db1.example', 'create-client ryan']) {
      expect((await run(`cert ${line} --dir ${certs}`)).err).toContain('exists already')
    }
  })

  test.each([
    ['create-client ../ryan', 'cannot be the name of a user'],
    ['create-node a/b', 'is not a host name'],
    ['create-node a --days 0', '--days'],
  ])('%s: refused', async (line, message) => {
    expect((await run(`cert ${line} --dir ${certs}`)).err).toContain(message)
  })

  test('a certificate that would outlast its CA: a warning names the earlier end', async () => {
    const made = (name: string, days: number) =>
      run(`cert create-client ${name} --days ${days} --dir ${certs}`)
    expect((await made('long', 30_000)).err).toMatch(/^warning: the CA in .* ends at 2/)
    expect((await made('short', 1)).err).not.toContain('warning')
  })

  test('ca: one CA for each accepted secret', async () => {
    const { out } = await run(filled('cert ca --secret-file $secret --secret-file-also $password'))
    expect(out.match(/BEGIN CERTIFICATE/g)).toHaveLength(2)
  })

  test('check-config: finds a key that does not belong to the certificate', async () => {
    const node = 'node --check-config --listen 127.0.0.1:1 --found --data d'
    const tls = `--tls-cert ${certs}/client-ryan.crt --tls-key ${certs}/ca.key`
    expect((await run(`${node} ${tls}`)).err).toContain('the key does not belong')
  })
})

describe('flags with two meanings', () => {
  const passwordFile = 'p'
  test.each([
    ['import', ['redis://host'], { user: 'u', passwordFile }, 'ofVerb'],
    ['import', ['backup.jsonl'], { user: 'u', passwordFile }, 'ofLogin'],
  ] as const)('%s %j %j: the password is %s', (verb, words, flags, owner) => {
    const sorted = sortSharedFlags(verb, words, flags, {})
    expect(Object.entries(sorted).filter(([, each]) => each.passwordFile)).toMatchObject([
      [owner, {}],
    ])
  })

  test("users add, by an administrator: the new user does not get the login's password", () => {
    const { ofVerb } = sortSharedFlags(
      'users',
      ['add', 'a'],
      { passwordFile },
      { CASSIO_USER: 'u' },
    )
    expect(ofVerb).not.toHaveProperty('newPasswordFile')
  })

  test('flags before the verb: moved after it, and nothing else is moved', () => {
    expect(withCommandFirst(['--tls', '--user=a', '--contact', 'h:1', 'get', 'k']).join(' ')).toBe(
      'get --tls --user=a --contact h:1 k',
    )
    expect(withCommandFirst(['--help', 'get'])).toEqual(['--help', 'get'])
  })
})
