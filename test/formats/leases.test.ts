import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  decodeLeaseRecord,
  decodeSerialRecord,
  encodeSerialRecord,
  inKeyspace,
  keysOfSession,
} from '@cassiopeia/protocol'
import {
  heartbeatKeyOf,
  IN_USE_KEY,
  LEADER_KEY,
  nameIn,
  recordKeyOf,
  STANDBY_KEY,
} from '../../packages/server/src/services/leases/lease-record'

/** Keys and a record in hex, as the first version with leases wrote them. Never write it anew. */
const FIXTURE = JSON.parse(readFileSync(join(__dirname, 'leases.json'), 'utf8'))

/** SERIAL records with the marks of feature level 6. Never write it anew. */
const OWNERS = JSON.parse(readFileSync(join(__dirname, 'lease-owners.json'), 'utf8'))

describe('formats: leases', () => {
  test('formats: leases, version 1: the keys are the same', () => {
    const keys = [recordKeyOf('h1/wéb'), heartbeatKeyOf('h1/wéb', '019b5a2c3d4e8f02')]
    const all = [...keys, LEADER_KEY, STANDBY_KEY, IN_USE_KEY]
    expect(all.map((key) => key.toString('hex'))).toEqual(FIXTURE.keys)
  })

  test('formats: leases, in a keyspace: the keys follow its 18 bytes', () => {
    const key = Buffer.from(FIXTURE.inKeyspace, 'hex')
    expect(inKeyspace(0x101, recordKeyOf('h1/wéb'))).toEqual(key)
    expect(nameIn(key)).toBe('h1/wéb')
  })

  test('formats: leases, version 1: a record with a run in each state is read', () => {
    const runs = decodeLeaseRecord(Buffer.from(FIXTURE.record, 'hex'))
    expect(runs.map((run) => ({ ...run, keys: keysOfSession(run).map(String) }))).toEqual(
      FIXTURE.runs,
    )
  })

  test('formats: leases, level 6: the owner and the precedence of a cell are the same', () => {
    const done = [{ ...OWNERS.operation, result: Buffer.alloc(0) }]
    for (const { marks, hex } of OWNERS.records) {
      const record = { ...OWNERS.shared, ...marks, done }
      expect(decodeSerialRecord(Buffer.from(hex, 'hex'))).toEqual(record)
      expect(encodeSerialRecord(record).toString('hex')).toBe(hex)
    }
  })

  test('formats: leases, a later version: refused by its number', () => {
    expect(() => decodeLeaseRecord(Buffer.from('920290', 'hex'))).toThrow('its format is 2')
  })
})
