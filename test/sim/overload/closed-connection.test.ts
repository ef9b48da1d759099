import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'

const WRITES = 300

describe('gate', () => {
  test('gate: a waiting atomic operation is not begun after its connection has closed', async () => {
    const tuning = { 'coordinator.resting-limit': 1 }
    const cluster = await startCluster({ simulated: true, nodes: 1, tuning })
    const { contactPoints, simulation } = cluster
    const [leaver, reader] = ['leaver', 'reader'].map(
      (name) => new CassioClient({ contactPoints, ports: cluster.clientPorts(name) }),
    )
    await cluster.run(Promise.all([leaver!.connect(), reader!.connect()]))
    const { disk } = cluster.machine(0)
    disk.faults.slowFactor = 1_000
    for (let i = 0; i < WRITES; i += 1) leaver!.set(`key:${i}`, i).catch(() => {})
    leaver!.set('last', 1, { ifAbsent: true }).catch(() => {})
    await cluster.advance(10)
    simulation.processes.find(({ name }) => name === 'leaver')!.kill()
    await cluster.advance(10)
    disk.faults.clear()
    await cluster.advance(5_000)
    const values = await cluster.run(reader!.getMany(['key:0', `key:${WRITES - 1}`, 'last']))
    expect(values).toEqual([0, undefined, undefined])
  })
})
