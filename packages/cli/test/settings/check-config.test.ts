import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { main } from '../../src/main'
import { makeProgram } from '../../src/program/program'
import { fakeIo } from '../fake-io'

const NODE = 'listen: 127.0.0.1:9000\nmembers: [127.0.0.1:9000]\ndata: data\nrack: Küche\n'

describe('cassio node --check-config', () => {
  let directory: string
  let file: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-settings-'))
    file = join(directory, 'node.yaml')
    writeFileSync(file, NODE)
  })
  afterEach(() => {
    rmSync(directory, { recursive: true })
    delete process.env.CASSIO_RACK
    delete process.env.CASSIO_MEMBERS
  })

  async function check(...args: string[]) {
    const io = fakeIo('', {
      CASSIO_MEMBER: 'a:1',
      CASSIO_REPLICATION_FACTOR: '2',
      CASSIO_PORT: 'tcp://10.0.0.1:9000',
    })
    const exitCode = await main(['node', '--check-config', '--config', file, ...args], io)
    return { exitCode, out: io.out(), err: io.err() }
  }

  async function settings(...args: string[]) {
    const { out } = await check('--json', ...args)
    const answer = JSON.parse(out) as { settings: { name: string }[] }
    return Object.fromEntries(answer.settings.map(({ name, ...rest }) => [name, rest]))
  }

  test("a setting's words in another order: refused in the file and as a variable", async () => {
    const run = async (variables: Record<string, string>) => {
      const io = fakeIo('', { CASSIO_MAX_VALUE_BYTES: '2KiB', ...variables })
      return [await main(['node', '--check-config', '--config', file], io), io.err()]
    }
    expect(await run({})).toEqual([2, expect.stringMatching('rename it to CASSIO_VALUE_BYTES_MAX')])
    expect(await run({ CASSIO_VALUE_BYTES_MAX: '2KiB' })).toEqual([
      0,
      expect.stringMatching('CASSIO_MAX_VALUE_BYTES is not used'),
    ])
    writeFileSync(file, `${NODE}max-value-bytes: 1KiB\n`)
    expect(await check()).toMatchObject({
      exitCode: 2,
      err: expect.stringMatching('value-bytes-max'),
    })
  })

  test('precedence: flags, then variables, then the file', async () => {
    expect((await settings()).rack).toEqual({ value: 'Küche', from: 'file', line: 4 })
    process.env.CASSIO_RACK = 'b'
    expect((await settings()).rack).toEqual({ value: 'b', from: 'environment' })
    expect((await settings('--rack', 'c')).rack).toEqual({ value: 'c', from: 'flag' })
    expect((await settings()).weight).toEqual({ value: 1, from: 'default' })
  })

  test('contact points on the command line: override those in variables and the file', async () => {
    process.env.CASSIO_MEMBERS = '127.0.0.1:9000,127.0.0.1:9001'
    const variable = { value: process.env.CASSIO_MEMBERS.split(','), from: 'environment' }
    expect((await settings()).members).toEqual(variable)
    const found = await settings('--found')
    expect(found.found).toEqual({ value: true, from: 'flag' })
    expect(found.members).toEqual({ value: ['127.0.0.1:9000'], from: 'default' })
    const joining = await settings('--join', '127.0.0.1:9001')
    expect(joining.members).toEqual({ value: null, from: 'default' })
  })

  test('recover: takes true, false or an epoch', async () => {
    expect((await settings('--recover')).recover).toEqual({ value: true, from: 'flag' })
    expect((await settings('--recover', '17')).recover).toEqual({ value: 17, from: 'flag' })
    for (const wrong of ['0', '-1', '1.5', 'yes']) {
      expect((await check(`--recover=${wrong}`)).exitCode).toBe(2)
    }
  })

  test('a misspelt variable: is noted', async () => {
    const { exitCode, err } = await check()
    expect(exitCode).toBe(0)
    expect(err).toBe(
      'note: CASSIO_MEMBER is not used; did you mean CASSIO_MEMBERS?\n' +
        'note: CASSIO_REPLICATION_FACTOR is not used; did you mean CASSIO_RF?\n',
    )
  })

  test('paths: are relative to the folder of the file', async () => {
    expect((await settings()).data).toMatchObject({ value: join(directory, 'data') })
    expect((await settings('--data', 'd')).data).toMatchObject({ value: 'd' })
  })

  test('the secret: is used, and never shown', async () => {
    writeFileSync(join(directory, 'secret'), 'hunter2\n')
    writeFileSync(file, `${NODE}secret-file: secret\n`)
    for (const args of [[], ['--json']]) {
      const { out, exitCode } = await check(...args)
      // JSON doubles the backslashes of Windows.
      const shown = out.replaceAll('\\\\', '\\')
      expect([exitCode, shown.includes(join(directory, 'secret'))]).toEqual([0, true])
      expect(out).not.toContain('hunter2')
    }
  })

  const WINDOWS = `\ufeff${NODE.replaceAll('\n', '\r\n')}`
  test.each<[string, string | Buffer]>([
    ['with a byte-order mark and CRLF', WINDOWS],
    ['in UTF-16', Buffer.from(WINDOWS, 'utf16le')],
    ['in capitals', NODE.replace(/^\w+/gm, (name) => name.toUpperCase())],
    ['with the ends of lines of old Macs', NODE.replaceAll('\n', '\r')],
  ])('a file %s: is the same', async (_, saved) => {
    const expected = await settings()
    writeFileSync(file, saved)
    expect(await settings()).toEqual(expected)
  })

  test.each<[string | Buffer, RegExp]>([
    [
      'rf: 2\nrf: 3\nrack:\n',
      /has 2 mistakes:\n {2}line 2: rf is already set in line 1\n {2}line 3: rack/,
    ],
    [Buffer.from(NODE, 'latin1'), /the settings file .* is not UTF-8 text/],
    [Buffer.from([0x7f, 0x45, 0x4c, 0x46, 0, 0]), /zero byte: it is not text/],
    [`${NODE}${'#'.repeat(65_536)}`, /is not a settings file: it is larger than 64 KiB/],
    ['a=b', /is not a settings file: it has no settings; expected lines such as/],
    [
      `${NODE}rf: 2\n`,
      /replicationFactor 2 needs as many members.*\n.*\n.*rf: .*node.yaml, line 5/,
    ],
  ])('%.20j: is refused', async (text, message) => {
    writeFileSync(file, text)
    const { exitCode, err } = await check()
    expect([exitCode, err]).toEqual([2, expect.stringMatching(message)])
    expect(err).toContain('CASSIO_CONFIG')
  })

  test('a file that cannot be read: is an error', async () => {
    file = join(directory, 'other.yaml')
    expect((await check()).err).toContain('ENOENT')
    mkdirSync(file)
    expect((await check()).err).toContain('EISDIR')
  })
})

test('every flag of cassio node: is a setting, or concerns the command alone', () => {
  const program = makeProgram(['node'], fakeIo(), () => {})
  const node = program.commands.find((command) => command.name() === 'node')!
  const { allFlags } = require('../../src/settings/node-settings')
  const { NODE_OPTION_TABLE } = require('@cassiopeia/server')
  const settings = allFlags(NODE_OPTION_TABLE).map(({ name }: { name: string }) => name)
  const others = node.options
    .map((option) => option.long!.slice(2))
    .filter((name) => !settings.includes(name))
  expect(others.sort()).toEqual(['check-config', 'config', 'help-all', 'json'])
})
