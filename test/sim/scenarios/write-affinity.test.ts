import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { Contention } from '../../../packages/kv/src/replication/coordinator/contention'
import { testSeeds } from '../../seed'

const TITLE =
  'write affinity: clients write the same keys: conflicts end, and a node that stays paused fails no call'

testSeeds(TITLE, 1, async (seed) => {
  const cluster = await startCluster({ simulated: true, nodes: 3, seed })
  const { contactPoints } = cluster
  const clients = Array.from(
    { length: 8 },
    (_, at) => new CassioClient({ contactPoints, ports: cluster.clientPorts(`client-${at}`) }),
  )
  await cluster.run(Promise.all(clients.map((client) => client.connect())))
  const onConflict = jest.spyOn(Contention.prototype, 'onConflict')
  const conflictsOf = async (rounds: number) => {
    onConflict.mockClear()
    const callers = Array.from({ length: 64 }, async (_, at) => {
      for (let n = 0; n < rounds; n += 1) await clients[at >> 3]!.set(`k${(at + (at >> 3)) % 8}`, n)
    })
    await cluster.run(Promise.all(callers))
    return onConflict.mock.calls.length
  }
  const before = await conflictsOf(40)
  // The first phase alone may leave a node just below the limit of `Contention`.
  await conflictsOf(40)
  await cluster.advance(1_100)
  const after = await conflictsOf(40)
  cluster.pause(0)
  // Writes that the node has taken are in doubt, because other clients write their keys too.
  const writes = clients.flatMap((client) => clients.map((_, key) => client.set(`k${key}`, -1)))
  const early = writes.map((write) => write.catch(({ applied }) => expect(applied).toBe('unknown')))
  await cluster.advance(1_000)
  await cluster.run(Promise.all(early))
  await conflictsOf(3)
  cluster.resume(0)
  await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
  await cluster.close()
  expect(after).toBeLessThan(before / 10)
})
