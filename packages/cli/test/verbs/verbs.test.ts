import { CassioError } from '@cassiopeia/protocol'
import { plainStyle } from '../../src/output/style'
import { parseArguments } from '../../src/shell/arguments'
import { splitWords } from '../../src/shell/parse'
import { findVerb, VERBS } from '../../src/verbs'
import { parseTypedValue } from '../../src/verbs/keys/typed-value'
import { runVerb } from '../../src/verbs/run'
import { FakeClient, STAMP } from '../fake-client'
import { repairSummary } from '../samples'

const never = new AbortController().signal

/** Files that the verbs can read; of any other the contents say its name. */
const FILES: Readonly<Record<string, Buffer>> = {
  'windows.json': Buffer.from('\ufeff{"a":"é"}\r\n', 'utf16le'),
  'marked.txt': Buffer.from('\ufeffa\r\n'),
  'latin1.txt': Buffer.from('caf\xe9', 'latin1'),
}

/** Runs one verb as the shell would read it. */
async function run(
  line: string,
  client = new FakeClient(),
  connected = Promise.resolve(),
  end = never,
) {
  const [first, ...words] = splitWords(line)
  const input = parseArguments(findVerb(String(first!.value))!, words)
  const written: Buffer[] = []
  const shown: string[] = []
  const finding = await runVerb(
    input,
    {
      client,
      connected,
      style: plainStyle,
      progress: { show: (each) => shown.push(each), clear: () => shown.push('') },
      note: (text) => shown.push(text),
      write: async (bytes) => {
        written.push(Buffer.from(bytes))
      },
      readFile: async (path) => {
        if (path === 'missing') throw new Error('ENOENT: no such file')
        return FILES[path] ?? Buffer.from(`contents of ${path}`)
      },
    },
    never,
    end,
  )
  const out = Buffer.concat(written)
  const options = client.calls.at(-1)?.[1]
  return { finding, out, text: out.toString(), client, options, shown }
}

async function clientWith(...lines: string[]): Promise<FakeClient> {
  const client = new FakeClient()
  for (const line of lines) await run(line, client)
  return client
}

describe('verbs: log-level, profile', () => {
  test('log-level: shows when the level ends', async () => {
    const { text, options } = await run('log-level DEBUG 10.0.0.1:9000 --for 10m')
    expect(options).toMatchObject({ address: '10.0.0.1:9000', level: 'debug', durationMs: 600_000 })
    expect(text).toMatch(/10.0.0.1:9000 +debug +in 10m.*, then info/)
  })

  test.each([
    ['db:9000', ['10.0.0.1:9001', '10.0.0.1:9002']],
    ['db:9002', ['db:9002']],
  ])('log-level: %s, on a machine with lanes: changes %j', async (name, changed) => {
    const client = new FakeClient()
    const lanes = ['10.0.0.1:9001', '10.0.0.1:9002']
    const answer = { level: 'warn', usual: 'info', leftMs: null, lanes }
    jest.spyOn(client, 'logLevel').mockResolvedValue(answer as never)
    expect((await run(`log-level warn ${name}`, client)).text.match(/^\S+:\d+/gm)).toEqual(changed)
  })

  test('profile: writes to standard output', async () => {
    expect((await run('profile 10.0.0.1:9000 --output -')).text).toBe('{}')
  })

  test.each([
    ['log-level loud', 'LEVEL must be one of'],
    ['log-level reset --for 1m', '--for needs a level'],
    ['profile a:1 --output - --json', '--json needs a file'],
    ['profile a:1 --output /no/such/folder/file', 'ENOENT'],
  ])('%s: is refused before a node does anything', async (line, message) => {
    const client = new FakeClient()
    await expect(run(line, client)).rejects.toThrow(message)
    expect(client.calls.filter(([name]) => name === 'profile')).toEqual([])
  })
})

describe('verbs: set', () => {
  test.each<[string, unknown]>([
    ['set k jiang', 'jiang'],
    ['set k 42', '42'],
    ['set k \'{"a":[1,null]}\' --as json', { a: [1, null] }],
    ['set k 42 --as json', 42],
    [
      'set k [9007199254740993,-12345678901234567890.0,1e3] --as json',
      [2n ** 53n + 1n, -12345678901234567890n, 1000],
    ],
    // As JavaScript writes them.
    [`set k [${2 ** 70},${Number.MAX_VALUE}] --as json`, [2 ** 70, Number.MAX_VALUE]],
    ['set k jiang --as bytes', Buffer.from('jiang')],
    ['set k AP8= --as base64', Buffer.from([0, 255])],
    ['set k "AP\\n8=\\n" --as base64', Buffer.from([0, 255])],
    ['set k b"\\xff"', Buffer.from([255])],
    ['set k b"abc" --as text', 'abc'],
    ['set k ""', ''],
    ['set k --file x.txt', Buffer.from('contents of x.txt')],
    ['set k --file x.txt --as text', 'contents of x.txt'],
    ['set k --file windows.json --as json', { a: 'é' }],
    ['set k --file marked.txt --as text', 'a\r\n'],
    ['set k --file marked.txt', Buffer.from('\ufeffa\r\n')],
  ])('%s: stores %p', async (line, value) => {
    const { client, text } = await run(line)
    expect(text).toBe('OK\n')
    expect((await client.getEntry('k', {}))?.value).toEqual(value)
  })

  test('a value of several megabytes can be given as base64', () => {
    const bytes = Buffer.alloc(4 * 2 ** 20, 7)
    expect(bytes.equals(parseTypedValue(bytes.toString('base64'), 'base64') as Buffer)).toBe(true)
  })

  test.each<[string, RegExp]>([
    ['set k', /needs either a VALUE or --file PATH/],
    ['set k v --file x', /either a VALUE or --file PATH/],
    ['set k --file missing', /--file: ENOENT/],
    ['set k {a} --as json', /not JSON: /],
    ['set k --json {a}', /not JSON: /],
    ['set k 1e999 --as json', /^the number 1e999 is too large$/],
    ['set k --json 1e999', /^the number 1e999 is too large$/],
    ['set k [1234567890123456789.5] --as json', /1234567890123456789.5 would lose digits/],
    ['set k 1.00000000012345678901e20 --as json', /would lose digits/],
    ['set k "a-b" --as base64', /not base64/],
    ['set k A=== --as base64', /not base64/],
    ['set k b"\\xff" --as text', /not UTF-8/],
    ['set k --file latin1.txt --as text', /the value is not UTF-8 text/],
    ['set k v --as yaml', /--as must be one of/],
    ['set k v --ttl soon', /--ttl: not a duration/],
    ['set k v --timeout-ms 0', /--timeout-ms must be a whole number from 1/],
  ])('%s: is refused before anything is sent', async (line, message) => {
    const client = new FakeClient()
    const neverConnected = new Promise<void>(() => {})
    await expect(run(line, client, neverConnected)).rejects.toThrow(message)
    expect(client.calls).toEqual([])
  })

  test.each<[string, unknown]>([
    ['set k --json \'{"name":"Ada"}\'', { name: 'Ada' }],
    ['set k --json 42', 42],
    ['set k --ttl 5s --json --receipt null', null],
    ['set k --json jiang', 'jiang'],
    ['set k --json 42 --as text', '42'],
    ['set --json k 42', '42'],
    ['set k 42 --json', '42'],
  ])('%s: stores %p and answers in JSON', async (line, value) => {
    const { client, text } = await run(line)
    expect(JSON.parse(text)).toMatchObject({ key: 'k', stamp: STAMP })
    expect((await client.getEntry('k', {}))?.value).toEqual(value)
  })

  test('options: reach the client', async () => {
    const { options } = await run(
      'set k v --ttl 60s --consistency all --timeout-ms 250 --timestamp 5-0-0123456789abcdef',
    )
    expect(options).toEqual({
      ttlMs: 60_000,
      consistency: 'ALL',
      timeoutMs: 250,
      timestamp: '5-0-0123456789abcdef',
      signal: never,
    })
  })

  test('--receipt: shows the stamp and the acknowledgements', async () => {
    expect((await run('set k v --receipt')).text).toBe(
      `OK (stamp ${STAMP}, 2 acknowledged, 2 required)\n`,
    )
  })

  test('superseded: is reported', async () => {
    const client = new FakeClient()
    client.superseded = true
    expect((await run('set k v', client)).text).toBe(
      'OK (superseded: the key already has a newer version)\n',
    )
  })
})

describe('verbs: mset, mget, del', () => {
  test('pairs: are stored and come back in the order asked', async () => {
    const client = new FakeClient()
    expect((await run('mset a 1 b 2', client)).text).toBe('OK\nOK\n')
    const { text, finding } = await run('mget b x a', client)
    expect(text).toBe('"2"\n(not found)\n"1"\n')
    expect(finding).toBe('missing')
    expect((await run('mget a b', client)).finding).toBe('found')
  })

  test('--json before a value: applies to that value', async () => {
    const client = await clientWith('mset a --json [1] b [2] c --json 3')
    expect(await client.getMany(['a', 'b', 'c'], {})).toEqual([[1], '[2]', 3])
  })

  test('a key without a value: nothing is stored', async () => {
    const client = new FakeClient()
    await expect(run('mset a 1 b', client)).rejects.toThrow('3 words are not pairs')
    expect(client.calls).toEqual([])
  })

  test('del: answers for each key, there or not', async () => {
    const client = await clientWith('set a 1')
    expect((await run('del a b', client)).text).toBe('OK\nOK\n')
    expect(client.stored.size).toBe(0)
  })
})

describe('verbs: get, exists, ttl', () => {
  test('get --entry: shows stamp and expiry', async () => {
    const client = await clientWith('set a 1', 'set b 2 --ttl 60s')
    expect((await run('get a --entry', client)).text).toBe(
      `"1"\nstamp    ${STAMP} (2023-11-14T22:13:20.000Z)\nexpires  never\n`,
    )
    expect((await run('get b --entry', client)).text).toContain('expires  2023-11-14T22:13:20.000Z')
  })

  test('get --json: prints all fields', async () => {
    const client = await clientWith('set a b"\\xff"')
    expect(JSON.parse((await run('get a --json', client)).text)).toEqual({
      key: 'a',
      found: true,
      value: { $bytes: '/w==' },
      stamp: STAMP,
      expires: null,
    })
  })

  test('get --json: has no control characters', async () => {
    const client = await clientWith('set a "\\u009b31m\\x7f\\n"')
    const { text } = await run('get a --json', client)
    expect(text).toContain('"value":"\\u009b31m\\u007f\\n"')
    expect(JSON.parse(text).value).toBe('\u009b31m\u007f\n')
  })

  test('get --raw: writes the bytes and nothing else', async () => {
    const client = await clientWith('set a "x\\n\\xff"', 'set b 1 --as json')
    expect((await run('get a --raw', client)).out).toEqual(Buffer.from([0x78, 0x0a, 0xff]))
    expect(await run('get x --raw', client)).toMatchObject({ text: '', finding: 'missing' })
    await expect(run('get b --raw', client)).rejects.toThrow('neither text nor bytes')
  })

  test('a missing key: exits with 1', async () => {
    expect(await run('get a')).toMatchObject({ text: '(not found)\n', finding: 'missing' })
    expect(await run('exists a')).toMatchObject({ text: 'false\n', finding: 'missing' })
    expect(await run('ttl a')).toMatchObject({ text: '(not found)\n', finding: 'missing' })
  })

  test('an existing key: exits with 0', async () => {
    const client = await clientWith('set a 1', 'set b 2 --ttl 60s')
    expect(await run('exists a', client)).toMatchObject({ text: 'true\n', finding: 'found' })
    expect(await run('ttl a', client)).toMatchObject({ text: '(no expiry)\n', finding: 'found' })
    expect((await run('ttl b', client)).text).toBe('59.8s\n')
    expect(JSON.parse((await run('ttl a --json', client)).text)).toMatchObject({ ttlMs: null })
  })

  test('touch, or expire: gives another time to live, or none', async () => {
    const client = await clientWith('set a 1')
    expect(await run('touch a 30m', client)).toMatchObject({ text: 'OK\n', finding: 'found' })
    expect((await run('expire a 1s', client)).options).toMatchObject({ ttlMs: 1_000 })
    expect((await run('touch a NEVER', client)).options).toMatchObject({ ttlMs: Infinity })
    expect(await run('touch b 1s', client)).toMatchObject({
      text: '(not found)\n',
      finding: 'missing',
    })
    await expect(run('expire a 10', client)).rejects.toThrow('not a duration: "10"')
  })

  test('incr: with bounds, and with a time to live', async () => {
    const client = await clientWith('set stock 2')
    const done = await run('incr stock -2 --min 0 --ttl 1m', client)
    expect(done).toMatchObject({ text: '0\n', finding: 'found' })
    expect(done.options).toMatchObject({ min: 0, max: undefined, ttlMs: 60_000 })
    expect(await run('incr stock -1 --min 0', client)).toMatchObject({
      text: '(not changed)\n',
      finding: 'missing',
    })
    expect((await run('incr stock -1 --min -5', client)).text).toBe('-1\n')
    await expect(run('incr stock ""', client)).rejects.toThrow('BY must be a whole number')
    await expect(run('incr stock --max many', client)).rejects.toThrow(
      '--max must be a whole number',
    )
  })

  test('a stored null: is a value', async () => {
    const client = await clientWith('set a null --as json')
    expect(await run('get a', client)).toMatchObject({ text: 'null\n', finding: 'found' })
    expect(await run('mget a', client)).toMatchObject({ text: 'null\n', finding: 'found' })
  })
})

describe('verbs: scan', () => {
  test('entries: one a line, key, tab, value; bytes as bytes', async () => {
    const client = await clientWith('set user:1 Ada', 'set b"user:\\xff" 2', 'set other x')
    expect((await run('scan user:', client)).text).toBe('"user:1"\t"Ada"\nb"user:\\xff"\t"2"\n')
    expect((await run('scan --keys', client)).text).toBe('"user:1"\nb"user:\\xff"\n"other"\n')
  })

  test('--limit: stops, and asks for no more than that', async () => {
    const client = await clientWith('set a 1', 'set b 2', 'set c 3')
    const { text, options } = await run('scan --limit 2', client)
    expect(text).toBe('"a"\t"1"\n"b"\t"2"\n')
    expect(options).toMatchObject({ pageSize: 2, keyEncoding: 'buffer' })
    expect((await run('scan --keys --limit 1', client)).text).toBe('"a"\n')
  })

  test('a Redis pattern that finds nothing: notes that it was taken as a prefix', async () => {
    const client = await clientWith('set user:1 Ada')
    const { text, shown } = await run('scan user:*', client)
    expect([text, shown.join()]).toEqual(['', expect.stringContaining('so omit the *')])
    expect((await run('scan nobody', client)).shown.join('')).toBe('')
  })

  test('bounds and order: reach the client', async () => {
    const { options } = await run('scan u --order KEY --from ua --to b"\\xff" --after uc')
    expect(options).toMatchObject({ order: 'key', from: 'ua', to: Buffer.of(0xff), after: 'uc' })
    await expect(run('scan --order down')).rejects.toThrow('--order must be one of partition, key')
  })

  test('nothing there: prints nothing and is no error', async () => {
    expect(await run('scan x')).toMatchObject({ text: '', finding: 'found' })
  })

  test('--json: one line for each entry', async () => {
    const client = await clientWith('set a 1', 'set b"\\xff" 2')
    const lines = (await run('scan --json', client)).text.trimEnd().split('\n')
    expect(lines.map((line) => JSON.parse(line))).toEqual([
      { key: 'a', value: '1' },
      { key: { $bytes: '/w==' }, value: '2' },
    ])
  })
})

describe('verbs: where, explain, status, hot-keys', () => {
  test('hot-keys: shows rates and shares, without control characters', async () => {
    const { text } = await run('hot-keys')
    expect(text).not.toContain('\u001b[31m')
    expect(text.split('\n')[1]).toMatch(/^"\\u001b\[31mred" +50 +0 +25%$/)
    expect(JSON.parse((await run('hot-keys --json')).text)).toEqual({
      requests: 200,
      keys: [{ key: '\u001b[31mred', keyBytes: 8, reads: 50, writes: 0 }],
    })
  })

  test('where: shows how the key maps to its replicas', async () => {
    expect((await run('where ryan')).text).toContain('partition  77')
    expect(JSON.parse((await run('where ryan --json')).text)).toMatchObject({
      key: 'ryan',
      partition: 77,
      replicas: [{ address: '127.0.0.1:9000' }, { address: '127.0.0.1:9001' }],
    })
  })

  test('explain: shows the ballot and sends no level', async () => {
    const { text, options, finding } = await run('explain ryan --timeout-ms 100')
    expect(text).toContain('rule     the newest stamp wins')
    expect(options).toEqual({ timeoutMs: 100, signal: never })
    expect(finding).toBe('found')
  })

  test('status: works before the client has a map, and asks a given node after that', async () => {
    const neverConnected = new Promise<void>(() => {})
    const { text, options } = await run('status', new FakeClient(), neverConnected)
    expect(text).toContain('cluster feedbeef')
    expect(options).toMatchObject({ address: undefined })
    const asked = await run('status 127.0.0.1:9001')
    expect(asked.options).toMatchObject({ address: '127.0.0.1:9001' })
    await expect(run('status nowhere')).rejects.toThrow('not an address')
  })

  test('status: of a contact point, without a map', async () => {
    const neverConnected = new Promise<void>(() => {})
    const { text } = await run('status 127.0.0.1:9001', new FakeClient(), neverConnected)
    expect(text).toContain('cluster feedbeef')
  })

  test('status: of a node that is no contact point: known once connected', async () => {
    const client = new FakeClient()
    const unknown = new CassioError('CASSIO_INVALID', 'not a member or contact point')
    jest.spyOn(client, 'status').mockRejectedValueOnce(unknown)
    const refused = Promise.reject(new CassioError('CASSIO_UNAVAILABLE', 'it has not formed'))
    await expect(run('status 127.0.0.1:9001', client, refused)).rejects.toThrow('has not formed')
  })
})

describe('verbs: repair', () => {
  test('everything verified: exits with 0', async () => {
    const { text, finding, options } = await run('repair --timeout-ms 100')
    expect(text).toBe('4096 of 4096 partitions verified; no differences found\n')
    expect(finding).toBe('found')
    expect(options).toEqual({ timeoutMs: 100, signal: never, onProgress: expect.any(Function) })
  })

  test('not everything verified: exits with 1', async () => {
    const client = new FakeClient()
    client.repaired = repairSummary({ verified: 4095 })
    const { text, finding } = await run('repair', client)
    expect(text).toContain('4095 of 4096 partitions verified')
    expect(finding).toBe('missing')
  })

  test('partitions and keys: name what is repaired', async () => {
    const { options } = await run('repair --partition 1 2 --key ryan b"\\xff" --partition=3')
    // 77 is where the fake has all keys.
    expect(options).toMatchObject({ partitions: [1, 2, 3, 77, 77] })
  })

  test.each<[string, RegExp]>([
    ['repair 7', /repair takes nothing/],
    ['repair --partition', /--partition needs N/],
    ['repair --partition seven', /--partition must be a whole number from 0/],
    ['repair --partition 7 -8', /--partition must be a whole number from 0 .*"-8"/],
    ['repair --consistency ALL', /no option --consistency/],
  ])('%s: is refused before anything is asked', async (line, message) => {
    const client = new FakeClient()
    await expect(run(line, client)).rejects.toThrow(message)
    expect(client.calls).toEqual([])
  })

  test('progress: is shown, and gone before the summary', async () => {
    const client = new FakeClient()
    client.repairedBefore = [0, 2048]
    const { shown } = await run('repair', client)
    expect(shown).toEqual([
      expect.stringMatching(/^\[-+\] {3}0% {2}0 of 4096 partitions$/),
      expect.stringMatching(/^\[#+-+\] {2}50% {2}2048 of 4096 partitions$/),
      '',
      '',
    ])
  })

  test('--json: prints the raw result, and no progress', async () => {
    const client = new FakeClient()
    const failures = [{ node: '127.0.0.1:9001', reason: 'it is not reached', partitions: 1 }]
    client.repaired = repairSummary({ verified: 4095, failures })
    client.repairedBefore = [0]
    const { text, shown } = await run('repair --json', client)
    expect(JSON.parse(text)).toEqual(client.repaired)
    expect(shown).toEqual(['', ''])
  })
})

describe('verbs: all of them', () => {
  test.each(VERBS.map((verb) => [verb.name, verb] as const))(
    '%s: its own examples can be read',
    (_, verb) => {
      expect(verb.examples.length).toBeGreaterThan(0)
      for (const example of verb.examples) {
        const [first, ...words] = splitWords(example)
        expect(first!.value).toBe(verb.name)
        expect(() => parseArguments(verb, words)).not.toThrow()
      }
    },
  )

  test('the output is closed: reads stop, and writes complete', async () => {
    const client = await clientWith('set a 1', 'set b 2')
    expect((await run('del a b', client, Promise.resolve(), AbortSignal.abort())).finding).toBe(
      'found',
    )
    expect(client.stored.size).toBe(0)
    client.isSilent = true
    expect((await run('get a', client, Promise.resolve(), AbortSignal.abort())).finding).toBe(
      'found',
    )
  })

  test('a connection that fails: is the error of the verb', async () => {
    const failed = Promise.reject(new Error('nobody there'))
    await expect(run('get a', new FakeClient(), failed)).rejects.toThrow('nobody there')
  })
})

test('leases: with and without a prefix: a table, lines of JSON, or exit code 1', async () => {
  expect((await run('leases')).text).toBe(
    'NAME    STATE  KEYS  TTL  USER\nh1/web  held   2     15s  web\nh2/web  held   2     15s  web\n',
  )
  const lease = JSON.parse((await run('leases h2/ --json')).text)
  expect(lease).toMatchObject({ name: 'h2/web', fence: '1152921504606846976' })
  expect((await run('leases h3/')).finding).toBe('missing')
})
