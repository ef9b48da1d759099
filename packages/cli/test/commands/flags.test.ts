import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { OptionTable } from '@cassiopeia/protocol'
import type { NodeOptions } from '@cassiopeia/server'
import { readConnectFlags } from '../../src/commands/connect'
import {
  attributeName,
  environmentName,
  nodeFlags,
  parseNodeFlags,
} from '../../src/commands/node-flags'
import { readSecret } from '../../src/commands/secret'

/** A few rows of each type, as in the server's table. */
const TABLE = {
  listen: { type: 'text', doc: 'Where to listen.' },
  members: { type: 'texts', doc: 'The members.' },
  join: { type: 'texts', optional: true, doc: 'Whom to join.' },
  found: { type: 'flag', default: false, doc: 'Alone.' },
  dataDirectory: { type: 'text', doc: 'Where to keep data.' },
  advertise: { type: 'text', optional: true, doc: 'Where others dial.' },
  replicationFactor: { type: 'integer', default: 3, min: 1, max: 16, doc: 'Replicas.' },
  rack: { type: 'text', default: 'rack1', doc: 'Rack.' },
  secret: { type: 'text', optional: true, doc: 'Secret.' },
  sync: { type: 'choice', default: 'group', choices: ['group', 'none'], doc: 'When.' },
  antiEntropy: { type: 'flag', default: true, doc: 'By themselves.' },
  syncIntervalMs: { type: 'integer', default: 1000, min: 1, max: 5000, doc: 'How often.' },
  maxValueBytes: { type: 'integer', default: 1024, min: 1, max: 16_384, doc: 'Largest value.' },
  memoryBytesMax: { type: 'integer', default: 1024, min: 1, max: 16_384, doc: 'Memory.' },
  ports: { type: 'object', optional: true, doc: 'Ports.' },
  onFatal: { type: 'function', optional: true, doc: 'Fatal.' },
} as const
const FLAGS = nodeFlags(TABLE as unknown as OptionTable<NodeOptions>)
const NEEDED = { listen: '127.0.0.1:9000', members: '127.0.0.1:9000', data: 'd' }

describe('node flags', () => {
  test('the option table: gives one flag for each row, except functions and the secret', () => {
    expect(FLAGS.map(({ name, value }) => `--${name} ${value}`)).toEqual([
      '--listen HOST:PORT',
      '--members HOST:PORT,...',
      '--join HOST:PORT,...',
      '--found true|false',
      '--data DIR',
      '--advertise HOST:PORT',
      '--rf N',
      '--rack TEXT',
      '--sync MODE',
      '--anti-entropy true|false',
      '--sync-interval-ms MS',
      '--max-value-bytes SIZE',
      '--memory-bytes-max SIZE',
    ])
  })

  test('summaries: show ranges, choices and defaults', () => {
    const summary = (name: string) => FLAGS.find((flag) => flag.name === name)?.summary
    expect(summary('rf')).toBe('Replicas. 1 to 16, default 3.')
    expect(summary('max-value-bytes')).toBe('Largest value. 1B to 16KiB, default 1KiB.')
    expect(summary('sync')).toBe('When. One of group, none. Default group.')
    expect(summary('anti-entropy')).toBe('By themselves. Default true.')
    expect(summary('rack')).toBe('Rack. Default rack1.')
  })

  test('names: flag, environment and attribute follow from each other', () => {
    expect(environmentName('sync-interval-ms')).toBe('CASSIO_SYNC_INTERVAL_MS')
    expect(attributeName('sync-interval-ms')).toBe('syncIntervalMs')
  })

  test('texts: become options', () => {
    const texts = {
      listen: ' [::1]:9000 ',
      members: '[::1]:9000, 10.0.0.1:9000 ,',
      data: 'd',
      rf: '2',
      sync: 'none',
      maxValueBytes: '4KiB',
    }
    expect(parseNodeFlags(FLAGS, texts)).toEqual({
      listen: '[::1]:9000',
      members: ['[::1]:9000', '10.0.0.1:9000'],
      dataDirectory: 'd',
      replicationFactor: 2,
      sync: 'none',
      maxValueBytes: 4096,
    })
  })

  test('several wrong values: are reported together, by flag and variable', () => {
    const texts = { listen: 'nowhere', rf: '17', sync: 'often', maxValueBytes: 'big', data: 'd' }
    let message = ''
    try {
      parseNodeFlags(FLAGS, texts)
    } catch (error) {
      message = (error as Error).message
    }
    expect(message).toContain('--listen (or CASSIO_LISTEN): not an address')
    expect(message).toContain('one of these is required: --members HOST:PORT,... for nodes that')
    expect(message).toContain('--rf (or CASSIO_RF): expected 1 to 16, not 17')
    expect(message).toContain('--sync (or CASSIO_SYNC): expected group, none, not "often"')
    expect(message).toContain('--max-value-bytes (or CASSIO_MAX_VALUE_BYTES): not a size')
  })

  test.each([
    { listen: 'a:1', found: 'true' },
    { join: 'a:1, b:1' },
    { listen: 'a:1', members: 'a:1', join: 'b:1' },
    { join: 'a:1', found: 'FALSE' },
  ])('%j: is a valid way to reach a cluster', (texts) => {
    expect(parseNodeFlags(FLAGS, { data: 'd', ...texts })).toMatchObject({ dataDirectory: 'd' })
  })

  test.each<[object, RegExp]>([
    [{ listen: 'a:1', data: 'd' }, /^one of these is required: --members .* --join .* --found/],
    [{ found: 'true', data: 'd' }, /^--listen \(or CASSIO_LISTEN\) is required$/],
    [{ join: 'a:1' }, /^--data \(or CASSIO_DATA\) is required$/],
    [
      { listen: 'a:1', data: 'd', found: 'true', join: 'b:1' },
      /^--join and --found cannot be used together/,
    ],
    [{ join: 'a', data: 'd' }, /^--join \(or CASSIO_JOIN\): not an address: "a"/],
  ])('%j: is refused, with what is missing', (texts, message) => {
    expect(() => parseNodeFlags(FLAGS, { ...texts })).toThrow(message)
  })

  test.each(['1.5', '-1', '', '1e3', '0x10'])('%j: is not a whole number', (rf) => {
    expect(() => parseNodeFlags(FLAGS, { ...NEEDED, rf })).toThrow('expected a whole number')
  })
})

describe('connect flags', () => {
  test('nothing given: the local default', () => {
    expect(readConnectFlags({}, {}, () => undefined)).toEqual({
      contactPoints: ['127.0.0.1:9000'],
      advice: expect.stringContaining('cassio cluster start'),
      secret: undefined,
      consistency: undefined,
      timeoutMs: undefined,
    })
  })

  test('everything given: is read', () => {
    const flags = { contact: 'a:1, b:2', consistency: 'one', timeoutMs: '250' }
    expect(readConnectFlags(flags, { CASSIO_SECRET: 's' })).toEqual({
      contactPoints: ['a:1', 'b:2'],
      secret: 's',
      consistency: 'ONE',
      timeoutMs: 250,
    })
  })

  test.each<[object, RegExp]>([
    [{ contact: 'a' }, /--contact: not an address: "a"/],
    [{ contact: ' , ' }, /--contact/],
    [{ consistency: 'some' }, /--consistency: unknown/],
    [{ timeoutMs: '0' }, /--timeout-ms must be a whole number from 1/],
  ])('%j: is refused with the reason', (flags, message) => {
    expect(() => readConnectFlags(flags, {})).toThrow(message)
  })
})

describe('secret', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-secret-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  test('a file: overrides the environment, and loses its line end', () => {
    const path = join(directory, 'secret')
    writeFileSync(path, ' s3cret \n')
    expect(readSecret(path, { CASSIO_SECRET: 'other' })).toBe(' s3cret ')
    expect(readSecret(undefined, { CASSIO_SECRET: 'other' })).toBe('other')
    expect(readSecret(undefined, { CASSIO_SECRET: '' })).toBeUndefined()
    expect(readSecret(undefined, {})).toBeUndefined()
    expect(() => readSecret(undefined, { CASSIO_SECRET: 's3cr\ufffdt' })).toThrow(
      /is not valid UTF-8/,
    )
  })

  test('a file as Windows saves it: is the same secret', () => {
    const path = join(directory, 'secret')
    for (const saved of ['\ufeffs3crét\r\n', Buffer.from('\ufeffs3crét\r\n', 'utf16le')]) {
      writeFileSync(path, saved)
      expect(readSecret(path, {})).toBe('s3crét')
    }
    writeFileSync(path, Buffer.from('s3cr\xe9t', 'latin1'))
    expect(() => readSecret(path, {})).toThrow(/secret is not UTF-8 text/)
  })

  test('a file that is missing or empty: is an error, not no secret', () => {
    expect(() => readSecret(join(directory, 'none'), {})).toThrow(/cannot be read/)
    writeFileSync(join(directory, 'empty'), '\n')
    expect(() => readSecret(join(directory, 'empty'), {})).toThrow(/is empty/)
  })
})
