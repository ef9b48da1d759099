import type { Ports } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import {
  type NodeOptions,
  parseNodeOptions,
  withOwnAddress,
} from '../../../src/base/common/options'
import { withoutShortcuts } from '../../../src/base/common/shortcuts'

const OPTIONS: NodeOptions = {
  listen: '127.0.0.1:9000',
  members: ['127.0.0.1:9002', '127.0.0.1:9000', '127.0.0.1:9001'],
  dataDirectory: '/data',
}

function violations(changes: object): string {
  try {
    parseNodeOptions({ ...OPTIONS, ...changes })
  } catch (error) {
    expect(error).toBeInstanceOf(CassioError)
    expect((error as CassioError).code).toBe('CASSIO_CONFIG')
    return (error as CassioError).message
  }
  return ''
}

describe('node options', () => {
  it('node options: shortcutsOff: an unknown name is accepted, with a warning', () => {
    const shortcutsOff = ['moves.copy', 'sql.by-name']
    expect(violations({ shortcutsOff })).toBe('')
    const warn = jest.fn()
    withoutShortcuts({ logger: { warn } } as unknown as Ports, shortcutsOff)
    expect(warn.mock.calls).toEqual([
      ['shortcutsOff: there is no shortcut sql.by-name', expect.anything()],
    ])
  })

  it('node options: files: one spelling, 30 days by default, and memory for the mover', () => {
    const { filesSetting, memory } = parseNodeOptions({ ...OPTIONS, files: 'S3://acme//files/' })
    expect(filesSetting).toEqual({ address: 's3://acme/files', keepMs: 30 * 86_400_000 })
    expect(memory.limits.bucket).toBeGreaterThanOrEqual(26 * 1024 * 1024)
    expect(parseNodeOptions(OPTIONS).memory.limits.bucket).toBeUndefined()
    expect(violations({ files: '/mnt/files', filesKeep: '30' })).toMatch(
      /files: expected s3:\/\/BUCKET\/PREFIX or local; filesKeep: not a duration/,
    )
    expect(violations({ files: 's3://key:secret@acme' })).not.toContain('secret')
    expect(violations({ filesKeep: '1d' })).toContain('filesKeep needs files')
  })

  it('node options: the minimum: defaults, sorted members, its own address advertised', () => {
    const settings = parseNodeOptions(OPTIONS)
    expect(settings).toMatchObject({
      advertise: '127.0.0.1:9000',
      members: ['127.0.0.1:9000', '127.0.0.1:9001', '127.0.0.1:9002'],
      replicationFactor: 3,
      partitionBits: 12,
      sync: 'group',
      secret: undefined,
    })
  })

  it.each([
    [{}, { listen: '10.0.0.4:9000', advertise: '10.0.0.4:9000' }],
    [{ listen: '0.0.0.0:9100' }, { listen: '0.0.0.0:9100', advertise: '10.0.0.4:9100' }],
    [{ listen: '127.0.0.1:9100' }, { listen: '127.0.0.1:9100', advertise: '127.0.0.1:9100' }],
    [{ advertise: 'db4:9000' }, { listen: '10.0.0.4:9000', advertise: 'db4:9000' }],
  ])(
    'node options: a node that joins, with %j: known by an address that others can dial',
    (given, own) => {
      const settings = parseNodeOptions({
        join: ['10.0.0.1:9000'],
        dataDirectory: '/data',
        secret: 'a secret of enough letters',
        ...given,
      })
      expect(withOwnAddress(settings, '10.0.0.4:9000')).toMatchObject(own)
    },
  )

  it('node options: several wrong options: one error names them all', () => {
    const message = violations({
      listen: 'nowhere',
      members: ['127.0.0.1:1', '127.0.0.1:1', 'bad'],
      advertise: '127.0.0.1:5',
      dataDirectory: '',
      replicationFactor: 0,
      partitionBits: 9,
      sync: 'sometimes',
      weight: 1.5,
      hedgeMinMs: 50,
      hedgeMaxMs: 20,
      backoffMinMs: 9,
      backoffMaxMs: 8,
      onFatal: 'x',
      colour: 'red',
    })
    for (const part of [
      'listen: not an address: "nowhere"',
      'members: not an address: "bad"',
      "does not name this node's own address 127.0.0.1:5",
      'dataDirectory must be a non-empty text',
      'replicationFactor must be an integer from 1',
      'partitionBits must be an integer from 10 to 20, not 9',
      'sync must be one of group, periodic, none, not sometimes',
      'weight must be an integer',
      'hedgeMinMs is above hedgeMaxMs',
      'backoffMinMs is above backoffMaxMs',
      'onFatal must be a function',
      'colour is not an option of a node',
    ]) {
      expect(message).toContain(part)
    }
  })

  it.each([
    [
      'members named twice',
      { members: ['127.0.0.1:9000', '127.0.0.1:9000'] },
      /names an address twice/,
    ],
    [
      'members without itself',
      { members: ['127.0.0.1:1'] },
      /does not name this node's own address/,
    ],
    ['members that are text', { members: '127.0.0.1:9000' }, /members must be a list/],
    ['more replicas than members', { replicationFactor: 4 }, /replicationFactor 4 needs as many/],
    ['no listen', { listen: undefined }, /listen must be a non-empty text/],
    ['output for less than one value', { outputBytesMax: 2048 }, /outputBytesMax must be at least/],
  ])('node options: %s: refused with a message', (_what, changes, expected) => {
    expect(violations(changes)).toMatch(expected)
  })

  it.each([
    ['127.0.0.1', true],
    ['127.5.5.5', true],
    ['localhost', true],
    ['[::1]', true],
    ['0.0.0.0', false],
    ['[::]', false],
    ['10.0.0.1', false],
    ['db.example.org', false],
    ['[::ffff:10.0.0.1]', false],
    ['127.0.0.1.example.org', false],
    ['localhost.example.org', false],
  ])('node options: listening on %s without a secret: allowed is %s', (host, allowed) => {
    const listen = `${host}:9000`
    const message = violations({ listen, members: [listen] })
    expect(message === '').toBe(allowed)
    if (!allowed) expect(message).toMatch(/beyond loopback, needs a secret: without one anybody/)
    expect(violations({ listen, members: [listen], secret: 's' })).toBe('')
  })

  it('node options: few members: the replication factor defaults to their number', () => {
    const members = ['127.0.0.1:9000', '127.0.0.1:9001']
    expect(parseNodeOptions({ ...OPTIONS, members }).replicationFactor).toBe(2)
    expect(parseNodeOptions({ ...OPTIONS, members, replicationFactor: 1 }).replicationFactor).toBe(
      1,
    )
  })

  it('node options: the table: every row has a description', () => {
    for (const row of Object.values(NODE_OPTION_TABLE)) expect(row.doc).toMatch(/^[A-Z].*\.$/)
  })
})

test('node options: the replication factor has the limit of a change of members', () => {
  const members = Array.from({ length: 32 }, (_, index) => `127.0.0.1:${9000 + index}`)
  expect(violations({ members, replicationFactor: 31 })).toBe('')
  expect(violations({ members, replicationFactor: 32 })).toContain('31')
})
