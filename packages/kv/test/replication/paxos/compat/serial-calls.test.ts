import { CELL_STAMP_AT, cellValue, STAMP_BYTES } from '@cassiopeia/protocol'
import { insideOf } from '../../../../../../test/inside'
import { RespClient } from '../../../../../redis/test/resp-client'
import { withCluster } from '../../../node/support'
import { type Internal, partsOf } from '../../transactions/internals'

test('calls of an earlier release: a difference is declined, and a known cell is returned', () =>
  withCluster({ nodes: 1, seed: 1, node: { featureLevelMax: 5 } }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    await cluster.run(redis.ask('APPEND', 'k', 'value'))
    const node: Internal = cluster.node(0)
    const key = Buffer.from('k')
    const place = { epoch: node.epoch, partition: partsOf(cluster, 0).serial.partitionOf(key), key }
    const ask = (method: string, fields: object): Promise<Internal> =>
      cluster.run(() =>
        insideOf(node).nodeCalls.answerPeer('peer', method, fields, node.nowMs() + 1_000),
      )
    const { cell } = await ask('serial-look', place)
    expect(`${cellValue(cell, 0)}`).toBe('value')
    const stamp = cell.subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)

    const change = { ...place, base: stamp, difference: Buffer.alloc(20) }
    expect(await ask('serial-accept-change', change)).toEqual({ isBaseMissing: true })
    const calls = [['serial-accept-change', change]]
    expect(await ask('serial-many', { ...place, calls })).toEqual([
      { result: { isBaseMissing: true } },
    ])
    expect(await ask('serial-look', { ...place, known: stamp })).toEqual({ cell })
  }))
