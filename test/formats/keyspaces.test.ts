import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { Simulation } from '@cassiopeia/env'
import { decodeClusterMap, encodeClusterMap } from '@cassiopeia/protocol'
import { readRecord } from '@cassiopeia/storage'
import {
  readBlockRecord,
  writeBlockRecord,
} from '../../packages/kv/src/services/keyspaces/block-record'

test('formats: the record of keyspaces: has an id for each block, by number', async () => {
  const simulation = new Simulation({ seed: 'formats' })
  const { disk } = simulation.process('node').ports
  const ids = new Map([
    [3, 0x243],
    [1, 0x501],
  ])
  await simulation.run(async () => {
    await disk.makeDirectory('/data')
    await writeBlockRecord(disk, '/data', ids)
    expect((await readRecord(disk, '/data/keyspaces'))!.toString('hex')).toBe('0000050100000243')
    expect(await readBlockRecord(disk, '/data')).toEqual(ids)
  })
})

test('formats: a cluster map with keyspaces: has their settings and versions', () => {
  const fixture = JSON.parse(readFileSync(join(__dirname, 'keyspaces.json'), 'utf8'))
  const map = decodeClusterMap(gunzipSync(Buffer.from(fixture.map, 'base64')))
  expect(map.keyspaces).toEqual(fixture.keyspaces)
  expect([0, 1, 2, 3].map((number) => map.versions[number * 1_024 + 7])).toEqual(fixture.versions)
  expect(decodeClusterMap(encodeClusterMap(map))).toEqual(map)
})
