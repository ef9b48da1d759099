import { runScript } from '../../src/shell/script'
import { Session } from '../../src/shell/session'
import { FakeClient, unavailable } from '../fake-client'
import { fakeIo } from '../fake-io'

const never = new AbortController().signal

/** Runs a script and tells what it printed. */
async function run(
  script: string | Buffer,
  { client = new FakeClient(), interactive = false, signal = never } = {},
) {
  const io = fakeIo(script)
  let nowMs = 0
  const session = new Session({
    client,
    connected: Promise.resolve(),
    io,
    interactive,
    monotonicMs: () => {
      nowMs += 1.25
      return nowMs
    },
    readFile: async (path) => Buffer.from(`contents of ${path}`),
  })
  const failed = await runScript(session, io, signal)
  return { out: io.out(), err: io.err(), failed, client, session }
}

describe('session: a script', () => {
  test('set, get, del, get: prints one answer a line and nothing else', async () => {
    const { out, err, failed } = await run('set ryan jiang\nget ryan\ndel ryan\nget ryan\n')
    expect(out).toBe('OK\n"jiang"\nOK\n(not found)\n')
    expect(err).toBe('')
    expect(failed).toBe(0)
  })

  test('keyspace: later verbs use it, unless they name another', async () => {
    const client = new FakeClient()
    client.others.set('shop', new FakeClient())
    const lines = ['keyspace', 'set a 0', 'keyspace shop', 'set a 1', 'get a']
    const script = [
      ...lines,
      'get a --keyspace default',
      'keyspace default',
      'get a --keyspace shop',
    ]
    const { out } = await run(script.join('\n'), { client })
    expect(out).toBe('default\nOK\nshop\nOK\n"1"\n"0"\ndefault\n"1"\n')
  })

  test.each(['shpo', "''"])('keyspace %s: later lines leave the former one alone', async (name) => {
    const { out, failed } = await run(`set a 0\nkeyspace ${name}\ndel a\nget a --keyspace default`)
    expect([out, failed]).toEqual(['OK\n"0"\n', 2])
  })

  test('keyspace with an option: is the verb, and does not switch', async () => {
    const { err, session } = await run('keyspace shop --craete')
    expect(err).toContain('keyspace has no option --craete; did you mean --create?')
    expect(session.keyspace).toBeUndefined()
  })

  test('last line without an end: is run', async () => {
    expect((await run('set a 1\nget a')).out).toBe('OK\n"1"\n')
  })

  test.each(['', '\n\n', '# nothing but a comment\n'])('%j: prints nothing', async (script) => {
    const { out, err, failed } = await run(script)
    expect([out, err, failed]).toEqual(['', '', 0])
  })

  test('quit: leaves the rest unread', async () => {
    expect((await run('set a 1\nquit\nget a\n')).out).toBe('OK\n')
    expect((await run('EXIT\nget a\n')).out).toBe('')
  })

  test('a failing line: is reported on standard error, and the next one runs', async () => {
    const { out, err, failed } = await run('gte a\nset a\nset a 1\n')
    expect(out).toBe('OK\n')
    expect(err).toContain('line 1: error CASSIO_INVALID: unknown verb "gte"; did you mean get?')
    expect(err).toContain('line 2: error CASSIO_INVALID: set needs either a VALUE or --file PATH')
    expect(failed).toBe(2)
  })

  test('an error of the cluster: shows code, advice and causes', async () => {
    const client = new FakeClient()
    client.failWith = unavailable()
    const { out, err } = await run('get a\n', { client })
    expect(out).toBe('')
    expect(err).toBe(
      'line 1: error CASSIO_UNAVAILABLE: 1 of 2 replicas is live\n' +
        '  what to do: Start the nodes named. A read or write can also use a lower level.\n' +
        '  127.0.0.1:9001: CASSIO_CONNECTION: refused\n',
    )
  })

  test('with --json: answers and errors are lines of JSON', async () => {
    const { out, err } = await run('set a 1 --json\nget a --json\nget b --json\nset a --json\n')
    const answers = out
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line))
    expect(answers).toMatchObject([
      { key: 'a', required: 2, superseded: false },
      { key: 'a', found: true, value: '1' },
      { key: 'b', found: false },
    ])
    expect(JSON.parse(err)).toMatchObject({ error: { code: 'CASSIO_INVALID', line: 4 } })
  })

  test('input that is not UTF-8: is refused, not changed', async () => {
    const script = Buffer.from('set a \xff\n', 'latin1')
    await expect(run(script)).rejects.toThrow('the input is not UTF-8 text')
  })

  test('quotes in a bare word: are refused with their position, never dropped', async () => {
    const { err, client } = await run('set user {"name":"Ada"}\n')
    expect(err).toContain('before ":" (character 16)')
    expect(err).toContain(`what to do: Put quotes around the whole word`)
    expect(client.calls).toEqual([])
  })

  test('a script as Windows saves it: means the same', async () => {
    const script = 'set ключ "é"\r\nget ключ\r\n'
    for (const saved of [`\ufeff${script}`, Buffer.from(`\ufeff${script}`, 'utf16le')]) {
      expect((await run(saved)).out).toBe('OK\n"é"\n')
    }
  })

  test('bytes as escapes: are stored and shown as bytes', async () => {
    const { out } = await run('set b"\\xff\\x00" "\\xfe"\nget b"\\xff\\x00"\nscan --keys\n')
    expect(out).toBe('OK\nb"\\xfe"\nb"\\xff\\x00"\n')
  })

  test('verbs in capitals: are verbs', async () => {
    expect((await run('SET a 1\nGeT a\n')).out).toBe('OK\n"1"\n')
  })

  test('a signal while a line runs: ends the line and the script', async () => {
    const client = new FakeClient()
    client.isSilent = true
    const stop = new AbortController()
    const running = run('get a\nget b\n', { client, signal: stop.signal })
    setImmediate(() => stop.abort())
    const { err, failed } = await running
    expect(err).toContain('CASSIO_ABORTED')
    expect(failed).toBe(1)
    expect(client.calls).toHaveLength(1)
  })
})

describe('session: the shell’s own words', () => {
  test('consistency: applies to the lines that follow', async () => {
    const { out, client } = await run(
      'consistency\nconsistency one\nget a\nget a --consistency ALL\n',
    )
    expect(out).toBe('QUORUM\nONE\n(not found)\n(not found)\n')
    const levels = client.calls.map(
      ([, options]) => (options as { consistency: string }).consistency,
    )
    expect(levels).toEqual(['ONE', 'ALL'])
  })

  test('consistency: an unknown level is refused and changes nothing', async () => {
    const { err, session } = await run('consistency most\n')
    expect(err).toContain('unknown consistency level "most"')
    expect(session.consistency).toBeUndefined()
  })

  test('help: lists all verbs; help VERB shows details', async () => {
    const { out } = await run('help\nhelp keys\nhelp set\nhelp timing\n')
    expect(out).toMatch(/^ {2}set .*\n {2}get .*\n {2}del /)
    expect((await run('help all\n')).out).toMatch(/^keys:.*\nsecurity:.*\nshell:.*Quote words/s)
    expect(out).toContain('scan [PREFIX]')
    expect(out).toContain('usage: set KEY [VALUE] [--if-absent]')
    expect(out).toContain('usage: timing [on|off]')
  })

  test('--json after a value that looks like JSON: warns, and the advice works', async () => {
    const { out, err } = await run(
      'set a [1] --json\nset b [1] --json --as json\nset c [1] --json --as text\nget a\nget b\n',
    )
    expect(JSON.parse(err).warning).toContain('--as json')
    expect(out).toMatch(/\n"\[1\]"\n\[ ?1 ?\]\n$/)
  })

  test('help for an unknown word: suggests a verb', async () => {
    expect((await run('help gte\n')).err).toContain('did you mean get?')
  })

  test.each([
    ['keys *', 'unknown verb "keys"; cassio has this instead: scan PREFIX --keys'],
    ['SELECT * FROM books', 'instead: cql "STATEMENT" or sql "STATEMENT"'],
    ['DROP TABLE books', 'instead: cql "STATEMENT"'],
    ['hset pet name Momo', 'change items with the SDK or a Redis client'],
    ['hdel pet name', 'change items with the SDK or a Redis client'],
    ['PUT a b', 'To write a key, use: set KEY VALUE'],
    ['\\q', 'cassio has this instead: quit'],
  ])('%s from another shell: suggests the equivalent here', async (line, hint) => {
    expect((await run(line)).err).toContain(hint)
  })

  test.each([
    ['set k v EX 60', 'what to do: To set an expiry, use --ttl'],
    ['get k —json', 'what to do: Options begin with two hyphens'],
    ['get k all', 'use --consistency ALL'],
    ['get k # why', 'what to do: A comment must be on a line of its own'],
    ['set k Ada Lovelace', 'what to do: Put quotes around words with spaces'],
  ])('%s: is refused with a suggestion', async (line, advice) => {
    expect((await run(line)).err).toContain(advice)
  })

  test('surplus words: are refused with the usage', async () => {
    expect((await run('quit now\n')).err).toContain('usage: quit')
    expect((await run('timing on off\n')).err).toContain('usage: timing [on|off]')
    expect((await run('timing maybe\n')).err).toContain('timing must be on or off')
  })

  test('timing: on in a terminal, off in scripts, and never on standard output', async () => {
    expect((await run('get a\n')).err).toBe('')
    expect((await run('get a\n', { interactive: true })).err).toBe('(1.3ms)\n')
    const { out, err } = await run('timing on\nget a\ntiming off\nget a\n')
    expect(out).toBe('on\n(not found)\noff\n(not found)\n')
    expect(err).toBe('(1.3ms)\n')
  })

  test('clear: does nothing without a terminal', async () => {
    expect((await run('clear\n')).out).toBe('')
    expect((await run('clear\n', { interactive: true })).out).toBe('\u001b[H\u001b[2J')
  })
})
