import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspectToken } from '@cassiopeia/client'
import { issueToken } from '@cassiopeia/protocol'
import { CommandWorld, run, savedForms } from './command-world'

const world = new CommandWorld()
beforeAll(() => world.start())
afterAll(() => world.close())

describe('users, grant, revoke', () => {
  test('a user from add to remove: the list shows each change', async () => {
    const added = await world.run('users add ryan')
    expect(added).toMatchObject({ code: 0, out: expect.stringMatching(/^[\w-]{43}$/) })
    expect(await world.run('users add ryan')).toMatchObject({ code: 2, out: '' })
    await world.run('grant ryan write orders/')
    await world.run(['grant', 'ryan', 'read', ''])
    await world.run('grant ryan channels \\xff --escapes')
    await world.run('grant ryan metrics')
    await world.run('users certificate ryan')
    await world.run('users disable ryan')
    expect((await world.run('users')).out).toMatch(
      /ryan +disabled +password, certificate +write orders\/, read '', channels b"\\xff", metrics$/,
    )
    await world.run('users enable ryan')
    await world.run('users password ryan --off')
    expect(JSON.parse((await world.run('users --json')).out).users).toMatchObject([
      { isEnabled: true, passwords: 0, grants: [{ kind: 'write', prefix: 'orders/' }, {}, {}, {}] },
    ])
    expect((await world.run('users remove ryan')).code).toBe(0)
    expect((await world.run('users remove ryan')).code).toBe(1)
  })

  test('a role: has no password, and revoke says that a member still inherits a grant', async () => {
    expect((await world.run('users add staff --no-login')).out).toBe('staff was added')
    await world.run('users add mem --certificate')
    await world.run('grant staff schema t --keyspace *')
    await world.run('grant mem role staff')
    await world.run('grant mem drop t')
    expect((await world.run('revoke mem drop t')).err).toContain('mem still has role staff')
    expect(await world.run('revoke staff drop t --keyspace *')).toMatchObject({ code: 0, err: '' })
    expect((await world.run('users')).out).toMatch(
      /role staff\nstaff +disabled +none +create t --keyspace '\*', alter t --keyspace '\*'$/,
    )
    expect((await world.run('grant mem role stuff')).err).toContain("stuff doesn't exist")
    for (const name of ['staff', 'mem']) await world.run(`users remove ${name}`)
  })

  test('users limit: each flag changes its own limit, and the list shows them', async () => {
    await world.run('users add lim --certificate --connections 5')
    await world.run('users limit lim --requests-per-second 100')
    expect((await world.run('users')).out).toMatch(
      /PER NODE.*connections 5, requests\/s 100 +none/s,
    )
    const { out } = await world.run('users limit lim --connections 0')
    expect(out).toBe('the limits of lim on each node: connections unlimited')
    const [{ limits }] = JSON.parse((await world.run('users --json')).out).users
    expect(limits).toEqual({ requestsPerSecond: 100 })
    await world.run('users remove lim')
  })

  test('users password: says that tokens stay valid; --revoke-tokens ends them', async () => {
    await world.run('users add pat --certificate')
    const headers = { authorization: `Bearer ${(await world.run('token --user pat')).out}` }
    const url = `http://${world.cluster.contactPoints[0]}/v1/keys/k`
    const kept = await world.run('users password pat')
    expect(kept.err).toContain('stay valid. To end them, type: cassio token revoke --user pat')
    expect((await fetch(url, { headers })).status).toBe(403)
    const ended = await world.run('users password pat --revoke-tokens')
    expect(ended).toMatchObject({ out: expect.stringMatching(/^[\w-]{43}$/) })
    expect(ended.err).toContain('are revoked')
    expect((await fetch(url, { headers })).status).toBe(401)
  })

  test('revoke: says when nothing changed, and when a wider grant remains', async () => {
    const script = 'users add ada --certificate\ngrant ada write a\ngrant ada read ab\n'
    expect((await world.run('shell', undefined, script)).code).toBe(0)
    expect(await world.run('revoke ada read a')).toMatchObject({
      code: 1,
      out: 'nothing was changed: ada has no grant read a\nits grants: write a, read ab',
    })
    expect(await world.run('revoke ada read ab')).toMatchObject({
      code: 0,
      err: 'warning: ada still has write a\n',
    })
  })

  test.each([
    ['users ad ryan', 'users has no action "ad"; it has add'],
    ['users add', 'needs the NAME'],
    ['users limit ada', 'needs --connections or --requests-per-second'],
    ['users limit ada --connections 1.5', '--connections'],
    ['users remove ryan --off', 'users remove has no option --off'],
    ['users add default', 'cannot be changed'],
    ['users add x --new-password-file /nowhere/file', 'cannot be read'],
    ['users enable missing', 'there is no user "missing"'],
    ['grant ada write', 'write needs a PREFIX'],
    ['grant ada users a', 'users takes no PREFIX'],
    ['grant write ada a', 'The user comes first'],
    ['token --prefix a', 'add --user NAME'],
    ['token revoke abc --user ada', 'either one token'],
  ])('%s: exit code 2, "%s"', async (line, message) => {
    expect(await world.run(line)).toMatchObject({ code: 2, err: expect.stringContaining(message) })
  })
})

describe('token', () => {
  const claims = { user: 'ryan', tokenEpoch: 1, issuedMs: Date.now(), expiresAtMs: 4e12 }
  const token = issueToken(Buffer.alloc(32), claims, Buffer.alloc(12))

  test("the manual's token for Prometheus: reads metrics and nothing else, until it is revoked", async () => {
    const page = readFileSync(join(__dirname, '../../../../docs/operating/monitoring.md'), 'utf8')
    const outs: string[] = []
    for (const [, line] of page.matchAll(/^cassio ([^>\n]*prometheus[^>\n]*)/gm)) {
      outs.push((await world.run(line!.trim())).out)
    }
    const headers = { authorization: `Bearer ${outs.at(-1)}` }
    const status = async (path: string) =>
      (await fetch(`http://${world.cluster.contactPoints[0]}/${path}`, { headers })).status
    const paths = ['metrics', 'v1/keys/k', 'v1/keys', 'v1/files', 'v1/users']
    expect(await Promise.all(paths.map(status))).toEqual([200, 403, 403, 403, 403])
    await world.run('token revoke --user prometheus')
    expect(await status('metrics')).toBe(401)
  })

  test('issued, then revoked: the list has its id', async () => {
    await world.run('users add tim --certificate')
    const issued = JSON.parse((await world.run('token --user tim --read-only --json')).out)
    expect(inspectToken(issued.token)).toMatchObject({ user: 'tim', limits: [{ readOnly: true }] })
    expect((await world.run('token revoke', undefined, `${issued.token}\n`)).code).toBe(0)
    expect(JSON.parse((await world.run('users --json')).out).revoked).toEqual([issued.id])
  })

  test.each(savedForms(token))('narrow and show, from a file with %s', async (_, bytes) => {
    const path = world.write('token', bytes)
    const limits = '--read-only --prefix orders/ --expires 1h --from 10.0.0.0/8'
    const narrow = await run(`token narrow ${limits} --token-file ${path}`)
    expect(narrow).toMatchObject({ code: 0, err: '' })
    expect((await run('token show', {}, narrow.out)).out).toMatch(
      /limits +read-only, prefix orders\/, until \S+, from 10.0.0.0\/8$/,
    )
  })

  test("narrow, while this machine's clock is a day behind: warns", async () => {
    const ahead = { ...claims, issuedMs: Date.now() + 86_400_000 }
    const given = issueToken(Buffer.alloc(32), ahead, Buffer.alloc(12))
    expect((await run('token narrow --expires 1h', {}, given)).err).toContain('clock is at least')
  })

  test.each([
    [['narrow'], token, 'needs a limit'],
    [['narrow', '--prefix', ''], token, '--prefix is empty'],
    [['narrow', '--from', 'here'], token, 'must be an IP address'],
    [['show'], token.slice(0, -9), 'damaged or cut off'],
    [['show'], '', 'standard input is empty'],
  ])('token %j with bad input: refused, and no token is shown', async (args, input, message) => {
    const { code, out, err } = await run(['token', ...args], {}, input)
    expect([code, out, err]).toEqual([2, '', expect.stringContaining(message)])
    expect(err).not.toContain(token.slice(0, 30))
  })
})

describe('secrets', () => {
  test('cassio secret: 32 bytes, new each time', async () => {
    const [a, b] = [await run('secret'), await run('secret --json')]
    expect(a.out).toMatch(/^[0-9a-f]{64}$/)
    expect(JSON.parse(b.out).secret).not.toBe(a.out)
  })

  test('further secrets and the audit log: paths are shown, and no secret is', async () => {
    const paths = ['a', 'b', 'c'].map((name) => world.write(name, `hidden-${name}\n`))
    const settings = 'listen: 127.0.0.1:1\nfound: true\ndata: d\nsecret-file: a\naudit-log: audit\n'
    const file = world.write('node.yaml', `${settings}secret-file-also: [b, c]\n`)
    const check = `node --check-config --json --config ${file}`
    const also = { name: 'secret-file-also', value: paths.slice(1) }
    for (const flags of ['', ` --secret-file-also ${paths[1]} --secret-file-also ${paths[2]}`]) {
      const { out } = await run(check + flags)
      expect(out).not.toContain('hidden-')
      expect(JSON.parse(out).settings).toEqual(
        expect.arrayContaining([
          expect.objectContaining(also),
          expect.objectContaining({ name: 'audit-log', value: `${world.directory}/audit` }),
        ]),
      )
    }
  })
})
