import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { SeededRandom } from '../../../protocol/test/support'
import { allFlags } from '../../src/settings/node-settings'
import { NoSettings, parseSettings } from '../../src/settings/parse-settings'

const FLAGS = allFlags(NODE_OPTION_TABLE)

function read(text: string) {
  const { settings, mistakes } = parseSettings(text, FLAGS)
  return {
    settings: Object.fromEntries([...settings].map(([name, { text }]) => [name, text])),
    mistakes: mistakes.map(({ line, message }) => `${line}: ${message}`),
  }
}

describe('settings file', () => {
  test.each(['{ a: 007, b: no }', '[a=007, b=no]', 'a=007,b=no'])('labels: %s', (text) => {
    expect(read(`labels: ${text}`)).toEqual({ settings: { label: 'a=007,b=no' }, mistakes: [] })
  })

  test.each(['{ a }', '{ a: [b] }', "{ a: 'b,c=d' }", '{ a: 1, a: 2 }', 'a', 'rack=1'])(
    'labels: %s: is a mistake',
    (text) => {
      expect(read(`labels: ${text}`).mistakes).toEqual([expect.stringMatching(/^1: labels: /)])
    },
  )

  test('flags as keys: values are what flags take, lists are for members', () => {
    const text = [
      '# A node.',
      'listen: 127.0.0.1:9000',
      'members:',
      '  - 127.0.0.1:9000',
      "  - '[::1]:9001'",
      'data: C:\\data   # here',
      'memory-bytes-max: 1GiB',
      'rf: 2',
      'anti-entropy: false',
      'rack: 007',
      'datacenter: no',
      'log-level: warn',
    ].join('\n')
    expect(read(text)).toEqual({
      settings: {
        listen: '127.0.0.1:9000',
        members: '127.0.0.1:9000,[::1]:9001',
        data: 'C:\\data',
        memoryBytesMax: '1GiB',
        rf: '2',
        antiEntropy: 'false',
        rack: '007',
        datacenter: 'no',
        logLevel: 'warn',
      },
      mistakes: [],
    })
  })

  test.each(['memoryBytesMax', 'memory_bytes_max', 'Memory-Bytes-Max', '"memory-bytes-max"'])(
    'the name %s: means the same as the flag',
    (name) => expect(read(`${name}: 1MiB`).settings).toEqual({ memoryBytesMax: '1MiB' }),
  )

  test("the server's option names: are accepted, too", () => {
    const text = 'dataDirectory: d\nreplication-factor: 2'
    expect(read(text).settings).toEqual({ data: 'd', rf: '2' })
  })

  test.each(['', '# Only a comment.\n', '---\n'])('%j: sets nothing', (text) => {
    expect(read(text)).toEqual({ settings: {}, mistakes: [] })
  })

  test('no-break spaces and capitals, as they are pasted: mean the same', () => {
    const text = 'rack:\u00a0Room\u00a02\nmembers:\n\u00a0\u00a0- a:1\nread-only: True'
    expect(read(text)).toEqual({
      settings: { rack: 'Room 2', members: 'a:1', readOnly: 'True' },
      mistakes: [],
    })
  })

  test('JSON: is YAML', () => {
    expect(read('{"listen": "a:1",\n "members": ["a:1"]}').settings).toEqual({
      listen: 'a:1',
      members: 'a:1',
    })
  })

  test('every mistake: is reported with its line, the text found and the text expected', () => {
    const text = [
      'listen: 9000',
      'memtable-byte: 4MiB',
      'rf: 2',
      'read-in-place: yes',
      'replicationFactor: 3',
      'sync: often',
      'memory-bytes-max: 1KiB',
      'rack:',
      'weight: [1, 2]',
      'members:',
      '  - a:1',
      '  - nowhere',
      'wieght: 3',
      'hugo: 1',
      'secret: hunter2',
      'log-level: loud',
    ].join('\n')
    expect(read(text)).toEqual({
      settings: { rf: '2' },
      mistakes: [
        '1: listen: not an address: "9000"; expected HOST:PORT, such as 127.0.0.1:9000',
        '2: unknown setting "memtable-byte"; did you mean memtable-bytes?',
        '4: read-in-place: expected true or false, not "yes"',
        '5: replicationFactor is already set in line 3',
        '6: sync: expected group, periodic, none, not "often"',
        '7: memory-bytes-max: expected 1MiB to 64GiB, not 1KiB',
        '8: rack has no value; give one, or remove the line',
        '9: weight: expected one value, not a list',
        '12: members: not an address: "nowhere"; expected HOST:PORT, such as 127.0.0.1:9000',
        '13: unknown setting "wieght"; did you mean weight?',
        '14: unknown setting "hugo"',
        '15: the secret belongs in a file of its own; name that with `secret-file: PATH`',
        '16: log-level: expected debug, info, warn, error, silent, not "loud"',
      ],
    })
  })

  test.each<[string, string]>([
    ['rf: 2\nlisten a:1\nweight: 99', '2: expected a name, a colon, a space and a value'],
    ['rf: 2\nlisten:a:1\nweight: 99', '2: expected a name, a colon, a space and a value'],
    ['rf: 2\nmembers:\n\t- a:1', '3: the line begins with a tab'],
    ['rf: 2\nlisten: [::1]:9000', '2: an IPv6 address needs quotes'],
    ['rf: 2\ndata: "C:\\data"', '2: in double quotes a backslash begins an escape'],
    ['rf: 2\ndata: "C:/data\nrack: a', '2: a quote or bracket that begins here is not closed'],
    ['rf: 2\nrack: @a', '2: a value that begins with this character needs quotes'],
    ['rf: 2\n---\nrf: 3', '2: a second document begins here'],
    ['rf: !!int 2', '1: YAML tags'],
    ['rf: &a 2\nweight: *a', "2: weight: expected one value, not one of YAML's references"],
  ])('%j: is refused as %s', (text, message) => {
    const { mistakes } = read(text)
    expect(mistakes[0]).toMatch(new RegExp(`^${message}`))
  })

  test.each([
    'listen=127.0.0.1:9000\nrf=3\n',
    '[node]\nlisten = 1\n',
    '<settings>\n  <rf>3</rf>\n</settings>',
    'version: 3\nservices: {}\n',
    '[1, 2]',
    'Dear reader,\nthis is a letter.',
    '['.repeat(60_000),
    `rf: ${'['.repeat(60_000)}`,
    '- '.repeat(30_000),
  ])('%.40j: is not a settings file', (text) => {
    expect(() => parseSettings(text, FLAGS)).toThrow(NoSettings)
  })
})

describe('settings file: any text', () => {
  const seed = chooseSeed()
  const GOOD = ['rack: r', "datacenter: 'd: #'", 'weight: 3 # three', 'sync: none', 'data: /d']
  const MORE_GOOD = [
    'members:\n- a:1\n- b:2',
    'members:\n    - a:1\n\n    - b:2',
    'members: [a:1,\n  b:2]',
  ]
  const NEUTRAL = ['', '# rf: 99', '   ', '# "']
  const BAD = [
    'rf: 99',
    'hugo: 1',
    'repair-share: ten',
    'listen: here',
    'phi-threshold:',
    'secret: s',
  ]

  test(`lines of mistakes are right: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new SeededRandom(seed)
    for (let run = 0; run < 150; run += 1) {
      const parts = [...GOOD, random.pick(MORE_GOOD), ...BAD].filter(() => random.chance(0.6))
      const expected: number[] = []
      let text = ''
      for (const part of ['rack: first', ...parts.sort(() => random.below(3) - 1)]) {
        while (random.chance(0.3)) text += `${random.pick(NEUTRAL)}\n`
        const isBad = BAD.includes(part) || part === 'rack: r'
        if (isBad) expected.push(text.split('\n').length)
        text += `${part}\n`
      }
      expect([text, read(text).mistakes.map((each) => Number.parseInt(each, 10))]).toEqual([
        text,
        expected,
      ])
    }
  })

  test(`it is read or refused, with lines that exist: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new SeededRandom(seed)
    const LETTERS = [
      ...' \t\n:-#\'"[]{}&*!|>%@`?,\\a1~=<.\u00a0\u2028é😀\0',
      '\n- ',
      ': ',
      '\n---\n',
      '<<: ',
    ]
    const whole = [...GOOD, ...MORE_GOOD, ...NEUTRAL, ...BAD].join('\n')
    for (let run = 0; run < 500; run += 1) {
      let text = whole.slice(random.below(whole.length), random.below(whole.length) + 40)
      for (let i = random.below(12); i > 0; i -= 1) {
        const at = random.below(text.length + 1)
        text = text.slice(0, at) + random.pick(LETTERS) + text.slice(at + random.below(3))
      }
      try {
        const { settings, mistakes } = parseSettings(text, FLAGS)
        const lines = [...settings.values(), ...mistakes].map(({ line }) => line)
        const count = text.split('\n').length
        expect([text, lines.filter((line) => !(line >= 1 && line <= count))]).toEqual([text, []])
      } catch (error) {
        if (!(error instanceof NoSettings)) throw new Error(`${JSON.stringify(text)}: ${error}`)
      }
    }
  })
})
