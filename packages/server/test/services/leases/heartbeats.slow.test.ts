import { CassioError, decodeLeaseRecord } from '@cassiopeia/protocol'
import { SerialService } from '../../../../kv/src/replication/paxos/serial-service'
import { withCluster } from '../../../../kv/test/node/support'
import { interceptSteps } from '../../../../kv/test/replication/paxos/steps/steps'
import { recordKeyOf } from '../../../src/services/leases/lease-record'
import { connect } from './support'

const NAME = 'a'
const KEY = recordKeyOf(NAME)
const TERMS = { ttlMs: 60_000 }

afterEach(() => jest.restoreAllMocks())

// The replicas answer the heartbeat's lookup with these versions of the record, in this order.
// 'taken', 'one key' and 'two keys' show the session as held. A round finds that it is over.
test.each([
  [['taken', 'one key'], 'accepted', 0],
  [['down', 'taken', 'two keys'], 'accepted', 0],
  [['over', 'one key', 'two keys'], 'accepted', 0],
  [['two keys', 'over', 'over'], 'CASSIO_FENCED', 0],
  [['two keys', 'purged', 'purged'], 'CASSIO_FENCED', 0],
  [['two keys', 'over', 'down'], 'CASSIO_FENCED', 1],
  [['two keys', 'over', 'purged'], 'CASSIO_FENCED', 1],
])('leases: a heartbeat finds %j: %s after %i rounds', async (versions, outcome, rounds) => {
  for (const end of ['release', 'takeover']) {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const node = cluster.node(0)
      const client = await connect(cluster, 'program')
      const run = jest.spyOn(SerialService.prototype, 'run')
      const lease = await cluster.run(client.lease(NAME, TERMS))
      const serial = run.mock.contexts[0] as SerialService
      const cells = new Map<string, Buffer>()
      const keep = async (version: string) => {
        const found = await cluster.run(serial.lookUpCell(KEY, Number.POSITIVE_INFINITY))
        cells.set(version, Buffer.from(found!.cell!))
      }
      await keep('taken')
      for (const version of ['one key', 'two keys']) {
        await cluster.run(lease.set(version, 'value'))
        await keep(version)
      }
      const { value } = await cluster.run(serial.read(KEY, Number.POSITIVE_INFINITY))
      const params = { name: NAME, fence: decodeLeaseRecord(value!.bytes)[0]!.fence }
      if (end === 'release') await cluster.run(lease.release())
      else await cluster.run((await connect(cluster, 'rival')).lease(NAME, TERMS))
      await keep('over')
      await cluster.advance(100)

      const left = [...versions]
      interceptSteps(['look'], async (call, serve) => {
        const version = call.key.equals(KEY) ? left.shift() : undefined
        if (version === undefined) return serve()
        if (version === 'down') throw new CassioError('CASSIO_OVERLOADED', 'the replica is busy')
        return version === 'purged' ? {} : { cell: cells.get(version)! }
      })
      run.mockClear()
      const heartbeat = node.onClientCall('lease-beat', params, node.nowMs() + 5_000).then(
        () => 'accepted',
        (error: CassioError) => error.code,
      )
      expect(await cluster.run(heartbeat)).toBe(outcome)
      expect(left).toEqual([])
      expect(run.mock.calls.filter(([key]) => key.equals(KEY))).toHaveLength(rounds)
      jest.restoreAllMocks()
    })
  }
})
