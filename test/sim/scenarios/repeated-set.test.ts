import { CassioClient, type CassioError } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'

type Consume = (consumer: CassioClient) => Promise<unknown>

interface Scene {
  readonly cluster: SimulatedCluster
  readonly consumer: CassioClient
  /**
   * Begins the producer's `set`, loses its request or its answer, and resets its connections.
   * @returns a promise of 'ok', or of the error's `applied`.
   */
  readonly setAndLose: (lost: 'request' | 'answer', value: unknown) => Promise<[Promise<unknown>]>
}

async function play(nodes: number, act: (scene: Scene) => Promise<void>): Promise<void> {
  const cluster = await startCluster({ simulated: true, nodes, seed: 1 })
  const { simulation, contactPoints } = cluster
  const connect = (name: string) =>
    new CassioClient({ contactPoints, ports: cluster.clientPorts(name) })
  const [producer, consumer] = [connect('producer'), connect('consumer')]
  const machines = contactPoints.map((_, i) => cluster.machine(i))
  const setAndLose: Scene['setAndLose'] = async (lost, value) => {
    for (const machine of machines) {
      if (lost === 'answer') simulation.cut(machine, 'producer', 'one-way')
      else simulation.cut('producer', machine, 'one-way')
    }
    const set = producer.set('job', value).then(
      () => 'ok',
      ({ applied }: CassioError) => applied,
    )
    await simulation.sleep(15)
    for (const machine of machines) simulation.resetConnections(machine, 'producer')
    cluster.heal()
    return [set]
  }
  await cluster.run(async () => {
    // An earlier delete is no reason to fail.
    await Promise.all([producer.connect(), consumer.connect()])
    await consumer.del('job')
    await simulation.sleep(2_000)
    await act({ cluster, consumer, setAndLose })
    await Promise.all([producer.disconnect(), consumer.disconnect()])
  })
  await cluster.close()
}

test.each<[string, number, Consume, string, string | undefined]>([
  ['deleted the key', 3, (consumer) => consumer.del('job'), 'unknown', undefined],
  ['deleted the key on the only node', 1, (consumer) => consumer.del('job'), 'unknown', undefined],
  ['set the key', 3, (consumer) => consumer.set('job', 'sent'), 'unknown', 'sent'],
  ['set the key on the only node', 1, (consumer) => consumer.set('job', 'sent'), 'unknown', 'sent'],
  ['only read the key', 3, async () => {}, 'ok', 'send the invoice'],
])(
  'repeated set: its connection is reset, and another client has %s',
  (_, nodes, consume, outcome, value) =>
    play(nodes, async ({ consumer, setAndLose }) => {
      const [set] = await setAndLose('answer', 'send the invoice')
      expect(await consumer.get('job')).toBe('send the invoice')
      await consume(consumer)
      expect([await set, await consumer.get('job')]).toEqual([outcome, value])
    }),
)

test('repeated set: it never arrives, just after a write of another client: unknown', () =>
  play(3, async ({ consumer, setAndLose }) => {
    await consumer.set('job', 'old')
    const [set] = await setAndLose('request', 'new')
    expect([await set, await consumer.get('job')]).toEqual(['unknown', 'old'])
  }))

test('repeated set: another client keeps writing the key: it succeeds, without a second effect', () =>
  play(3, async ({ consumer, setAndLose }) => {
    const [set] = await setAndLose('answer', -1)
    let outcome: unknown
    void set.then((result) => {
      outcome = result
    })
    for (let count = 0; outcome === undefined; count += 1) {
      await consumer.set('job', count)
      expect(await consumer.get('job')).toBe(count)
    }
    expect(outcome).toBe('ok')
  }))

test("repeated set: the node's clock was set back before the first attempt: it undoes nothing", () =>
  play(1, async ({ cluster, consumer, setAndLose }) => {
    cluster.skewClock(0, -1_500)
    const [set] = await setAndLose('answer', 100)
    await consumer.set('job', 200)
    expect([await set, await consumer.get('job')]).toEqual(['unknown', 200])
  }))
