import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import { COMMAND_FLAGS, nodeFlags } from '../src/commands/node-flags'
import { main } from '../src/main'
import { ExitCode } from '../src/process/exit-codes'
import { VERBS } from '../src/verbs'
import { fakeIo } from './fake-io'

async function run(...args: string[]) {
  const io = fakeIo()
  const code = await main(args, io)
  return { code, out: io.out(), err: io.err() }
}

describe('main: help', () => {
  test('--help: lists commands and verbs, on standard output', async () => {
    const { code, out, err } = await run('--help')
    expect([code, err]).toEqual([ExitCode.ok, ''])
    expect(out).toMatch(/print help\n\nKeys:\n {2}set /)
    for (const name of ['node', 'cluster', 'shell', ...VERBS.map((verb) => verb.name)]) {
      expect(out).toMatch(new RegExp(`^  ${name} `, 'm'))
    }
  })

  test.each(VERBS.map((verb) => verb.name))('%s --help: has examples and options', async (name) => {
    const { code, out } = await run(name, '--help')
    expect(code).toBe(ExitCode.ok)
    expect(out).toContain(`cassio ${name}`)
    expect(out).toContain('CASSIO_CONTACT')
    expect(out).toContain('--json')
  })

  test.each(['start', 'status', 'stop'])('cluster %s --help: is there', async (name) => {
    expect((await run('cluster', name, '--help')).out).toContain('--data <DIR>')
  })

  test.each([
    ['node', '--listen <', '--phi-threshold <'],
    ['get', '--contact <', '--tls-servername <'],
    ['agent', '--config <', '--tls-cert <'],
    ['token', '--token-file <', '--tls-key <'],
  ])('%s --help: has the usual flags, and --help-all the others too', async (name, usual, rare) => {
    const short = await run(name, '--help')
    expect(short.out).toContain(usual)
    expect(short.out).toContain('--help-all')
    expect(short.out).not.toContain(rare)
    const all = await run(name, '--help-all')
    expect([all.code, all.err]).toEqual([ExitCode.ok, ''])
    expect(all.out).toContain(usual)
    expect(all.out).toContain(rare)
  })

  test('node --help-all: has every flag of the table of options', async () => {
    const { out } = await run('node', '--help-all')
    const names = [...COMMAND_FLAGS, ...nodeFlags(NODE_OPTION_TABLE)].map(({ name }) => name)
    expect(names.filter((name) => !out.includes(`\n  --${name} `))).toEqual([])
  })

  test('a flag that --help leaves out: works, and is suggested after a typo', async () => {
    const node = ['node', '--found', '--listen', '127.0.0.1:1', '--data', 'none', '--check-config']
    const { code, out } = await run(...node, '--phi-threshold', '12')
    expect(code).toBe(ExitCode.ok)
    expect(out).toMatch(/phi-threshold +12 /)
    expect((await run(...node, '--phi-treshold', '12')).err).toContain('mean --phi-threshold?')
  })

  test('--version: prints the version of the package', async () => {
    for (const asked of ['--version', '-V', '-v', 'version']) {
      expect((await run(asked)).out).toMatch(/^\d+\.\d+\.\d+\n$/)
    }
  })
})

describe('main: wrong use', () => {
  test.each<[string[], RegExp]>([
    [[], /Usage: cassio/],
    [['gett', 'a'], /Did you mean get\?/],
    [['put', 'a', 'b'], /To write a key, use: set KEY VALUE/],
    [['get', 'a', 'b'], /Put quotes around words with spaces/],
    [['get', 'a', 'ALL'], /use --consistency ALL/],
    [['shell', '/none/there'], /the script cannot be read: ENOENT/],
    [['set', 'a', '-5C'], /Put -- before keys .* as in: cassio set -- -5C/],
    [['get'], /missing required argument 'KEY'/],
    [['get', 'a', 'b'], /too many arguments/],
    [['get', 'a', '--no-such'], /unknown option/],
    [['set', 'a'], /set needs either a VALUE or --file PATH/],
    [['repair', '--partition', '7', 'x'], /--partition must be a whole number from 0 .*"x"/],
    [['repair', '--key', 'a', '\\xZZ', '--escapes'], /\\x/],
    [['repair', '7'], /too many arguments/],
    [['get', 'a', '--contact', 'no:where'], /--contact: not an address/],
    [['cluster'], /Usage: cassio cluster/],
    [['cluster', 'start', '--detach', '--shell'], /cannot be used together/],
  ])('%j: exits with 2 and says why on standard error', async (args, message) => {
    const { code, out, err } = await run(...args)
    expect([code, out]).toEqual([ExitCode.error, ''])
    expect(err).toMatch(message)
  })

  test('control characters in arguments: are escaped', async () => {
    expect((await run('\u001b[31mget')).err).toContain("unknown command '\\u001b[31mget'")
    expect((await run('get', 'a', '--contact', '\u009b31m')).err).toContain('"\\u009b31m"')
  })

  test.each<[string[], string]>([
    [['get', '', '--json', '--contact', 'x:y'], 'CASSIO_CONFIG'],
    [['get', '--json'], 'CASSIO_INVALID'],
    [['put', 'a', 'b', '--json'], 'CASSIO_INVALID'],
  ])('%j: the error is JSON, and nothing else is printed', async (args, expected) => {
    const { code, err } = await run(...args)
    expect(code).toBe(ExitCode.error)
    expect(JSON.parse(err)).toMatchObject({ error: { code: expected } })
  })
})

describe('main: a cluster that is not there', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-main-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  test('status: exits with 1', async () => {
    const { code, err } = await run('cluster', 'status', '--data', directory)
    expect(code).toBe(ExitCode.no)
    expect(err).toContain(`no cluster has been started in ${directory}`)
    const json = await run('cluster', 'status', '--data', directory, '--json')
    expect(JSON.parse(json.out)).toEqual({ directory, nodes: [], status: null })
  })

  test('stop: is no error, and makes no directory', async () => {
    const missing = join(directory, 'missing')
    expect(await run('cluster', 'stop', '--data', missing)).toMatchObject({ code: ExitCode.ok })
    const { code, out } = await run('cluster', 'stop', '--data', directory, '--json')
    expect([code, JSON.parse(out)]).toEqual([ExitCode.ok, { directory, stopped: 0 }])
  })
})
