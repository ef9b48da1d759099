import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ClusterMap, decodeMapChange } from '@cassiopeia/protocol'
import { formatPosition, parsePosition } from '../../packages/backup/src/restore/restore-record'

/** A change of the cluster map in hex, as the first version with restores wrote it. Keep it. */
const FIXTURE = JSON.parse(readFileSync(join(__dirname, 'restore.json'), 'utf8'))
const MEMBER = { id: 'a', address: 'a:1', rack: 'r', datacenter: 'd', weight: 1, state: 'normal' }
const MAP = { members: [MEMBER], replicationFactor: 1, placement: Buffer.of(0), seats: ['a'] }

test('formats: backups, a restore and a restored user in the cluster map: are read', () => {
  const change = decodeMapChange(Buffer.from(FIXTURE.change, 'hex'), MAP as unknown as ClusterMap)
  expect(change.backups).toEqual(FIXTURE.backups)
  expect(change.access!.users).toEqual([FIXTURE.user])
  expect(parsePosition(change.backups!.fullRestore!.position)).toEqual({
    restoreId: '0123456789abcdef',
    isBlind: true,
    fileBytes: 0,
    after: '1:dXNlci83',
  })
})

test('formats: the position of a restore into keyspaces: is read', () => {
  expect(parsePosition('["0123456789abcdef",false,0,null,"fedcba9876543210",[2]]')).toMatchObject({
    after: undefined,
    keyspaces: { ids: 'fedcba9876543210', created: [2] },
  })
})

test('formats: the position of a restore that has left something out: is read and written', () => {
  const text = '["0123456789abcdef",true,0,null,null,[],3]'
  expect(parsePosition(text)).toMatchObject({ keyspaces: undefined, gaps: 3 })
  expect(formatPosition(parsePosition(text))).toBe(text)
})
