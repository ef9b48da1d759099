import { CassioClient, type CassioError } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'

type Consume = (consumer: CassioClient) => Promise<unknown>

test.each<[string, number, Consume, string, string | undefined]>([
  ['deleted the key', 3, (consumer) => consumer.del('job'), 'unknown', undefined],
  ['deleted the key on the only node', 1, (consumer) => consumer.del('job'), 'unknown', undefined],
  ['set the key', 3, (consumer) => consumer.set('job', 'sent'), 'unknown', 'sent'],
  ['set the key on the only node', 1, (consumer) => consumer.set('job', 'sent'), 'unknown', 'sent'],
  ['only read the key', 3, async () => {}, 'ok', 'send the invoice'],
])(
  'repeated set: its connection is reset, and another client has %s',
  async (_, nodes, consume, outcome, value) => {
    const cluster = await startCluster({ simulated: true, nodes, seed: 1 })
    const { simulation, contactPoints } = cluster
    const connect = (name: string) =>
      new CassioClient({ contactPoints, ports: cluster.clientPorts(name) })
    const [producer, consumer] = [connect('producer'), connect('consumer')]
    const machines = contactPoints.map((_, i) => cluster.machine(i))
    await cluster.run(async () => {
      // An earlier delete is no reason to fail.
      await Promise.all([producer.connect(), consumer.connect()])
      await consumer.del('job')
      await simulation.sleep(2_000)
      for (const machine of machines) simulation.cut(machine, 'producer', 'one-way')
      const set = producer.set('job', 'send the invoice').then(
        () => 'ok',
        ({ applied }: CassioError) => applied,
      )
      await simulation.sleep(15)
      for (const machine of machines) simulation.resetConnections(machine, 'producer')
      cluster.heal()
      expect(await consumer.get('job')).toBe('send the invoice')
      await consume(consumer)
      expect([await set, await consumer.get('job')]).toEqual([outcome, value])
      await Promise.all([producer.disconnect(), consumer.disconnect()])
    })
    await cluster.close()
  },
)
