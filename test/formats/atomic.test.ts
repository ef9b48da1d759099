import { cp, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { nodePorts, temporaryDirectory } from '@cassiopeia/env'
import {
  cellExpiryMs,
  cellFault,
  cellKey,
  cellValue,
  decodeValue,
  isTombstone,
  keyHash,
  serialRecordOf,
  ValueKind,
} from '@cassiopeia/protocol'
import { PromiseLog } from '../../packages/kv/src/replication/replica/promise-log'
import { Promises } from '../../packages/kv/src/replication/replica/promises'

const directory = join(__dirname, 'atomic')

async function readExpected() {
  return JSON.parse(await readFile(join(directory, 'expected.json'), 'utf8'))
}

describe('formats: what atomic operations keep', () => {
  it('formats: cells with their records, version 1: read whole', async () => {
    const { cells, record, farMs } = await readExpected()
    const found = Object.entries<string>(cells).map(([name, hex]) => {
      const cell = Buffer.from(hex, 'hex')
      expect([name, cellFault(cell, 0, cell.length)]).toEqual([name, undefined])
      expect(cellKey(cell, 0).toString()).toBe(name)
      const { done, ...rest } = serialRecordOf(cell, 0)
      const results = done.map((each) => ({ ...each, result: each.result.toString('hex') }))
      expect({ ...rest, done: results }).toEqual(record)
      return [isTombstone(cell, 0), cellValue(cell, 0).toString('hex'), cellExpiryMs(cell, 0)]
    })
    expect(found).toEqual([
      [false, Buffer.from('text').toString('hex'), 0],
      [false, '0102', farMs],
      [true, '', 0],
    ])
  })

  it('formats: data types of Redis, version 1: mean the same', async () => {
    const { values } = await readExpected()
    const read = (name: string) => decodeValue(ValueKind.dataType, Buffer.from(values[name], 'hex'))
    expect(read('hash')).toEqual({ a: '1', b: '2' })
    expect(read('list')).toEqual(['b', 'a', 'b'])
    expect(read('set')).toEqual(new Set(['a', 'b']))
    expect([...(read('sortedSet') as Map<string, number>)]).toEqual([
      ['b', 1.5],
      ['a', 2],
    ])
    expect(read('stream')).toEqual([{ id: '5-1', fields: { a: '1' } }])
  })

  it('formats: promises, version 1: the latest for a key binds', async () => {
    const { stamp } = await readExpected()
    const { path, remove } = await temporaryDirectory('cassiopeia-formats')
    try {
      const file = join(path, 'promises')
      await cp(join(directory, 'promises'), file)
      const promises = new Promises()
      const log = await PromiseLog.open(nodePorts().disk, file, promises, true)
      await log.close()
      const key = Buffer.from('promised')
      const promise = promises.of(keyHash(key, 0, key.length), key)
      expect([promises.size, promise?.partition, promise?.ballot.toString('hex')]).toEqual([
        1,
        7,
        stamp,
      ])
    } finally {
      await remove()
    }
  })
})
