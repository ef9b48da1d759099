import { CassioClient } from '@cassiopeia/client'
import { deepTest } from '../../../../test/tiers'
import { LaneCluster } from '../../../kv/test/lanes/lane-cluster'
import { Scaler } from '../../src/scaler/scaler'
import { StatefulSet } from '../../src/scaler/stateful-set'
import { API_SERVER, FakeApiServer } from './fake-api-server'

deepTest('scaler: from 1 core to 4 and back: no write fails or is lost', async () => {
  const hostOf = (pod: number) => `db-${pod}.db-nodes.invalid`
  await using lanes = await LaneCluster.start({
    cores: [1, 1, 1],
    hostOf,
    node: { antiEntropy: false },
  })
  const { cluster, contactPoints } = lanes
  const ports = cluster.clientPorts()
  const newClient = () => new CassioClient({ contactPoints, ports })
  const writer = newClient()
  await cluster.run(writer.connect())
  const keys: string[] = []
  for (const cores of [4, 1]) {
    const api = new FakeApiServer()
    const set = new StatefulSet('db', API_SERVER, { ...ports, http: api, files: api.files })
    const scaler = new Scaler({ replicas: 3, cores, set, newClient }, ports)
    const restartPods = async () => {
      for (const pod of [2, 1, 0]) {
        await lanes.restart(pod, cores)
        await cluster.simulation.sleep(5_000)
      }
    }
    const write = async () => {
      while (api.events.at(-1)?.reason !== 'Scaled') {
        const key = `key-${keys.length}`
        await writer.set(key, key)
        keys.push(key)
        await cluster.simulation.sleep(200)
      }
      scaler.close()
    }
    await cluster.run(Promise.all([scaler.run(), restartPods(), write()]), 120_000)
    expect(lanes.map.members.filter(({ phase }) => !phase)).toHaveLength(3 * cores)
    expect(api.events.filter(({ reason }) => reason === 'ChangingMembers')).toHaveLength(1)
    expect(await cluster.run(writer.getMany(keys))).toEqual(keys)
  }
})
