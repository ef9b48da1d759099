import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { withCluster } from '../../node/support'

/** Each value needs a read of its own, and together they exceed the memory. */
const KEYS = 1_500
const VALUE = 'v'.repeat(4_096)
const NODE = { memoryBytesMax: 4 * 2 ** 20, readInPlace: false, antiEntropy: false }

async function fill(cluster: SimulatedCluster): Promise<RespClient> {
  const client = await RespClient.dial(cluster)
  for (let from = 0; from < KEYS; from += 10) {
    const sets = Array.from({ length: 10 }, (_, i) => client.ask('SET', `key ${from + i}`, VALUE))
    await cluster.run(Promise.all(sets))
  }
  await cluster.advance(2_000)
  return client
}

/** Clients read cold keys, until one fails or the node stops. */
async function readCold(cluster: SimulatedCluster, clients: number) {
  const answers = { values: 0, errors: new Set<string>() }
  const dialled: RespClient[] = []
  for (let i = 0; i < clients; i += 1) dialled.push(await RespClient.dial(cluster, 0, `c${i}`))
  let next = 0
  const read = async (client: RespClient) => {
    while (answers.errors.size === 0) {
      next = (next + 7) % KEYS
      const answer = await client.ask('GET', `key ${next}`)
      if (answer === VALUE) answers.values += 1
      else answers.errors.add(String((answer as Error).message))
    }
  }
  for (const client of dialled) void read(client)
  return answers
}

test('slow disk: reads of 50 ms: 48 run at a time, and a write does not wait for them', async () => {
  await withCluster({ nodes: 1, seed: 5, node: NODE }, async (cluster) => {
    const writer = await fill(cluster)
    const machine = cluster.machine(0)
    machine.disk.faults.readDelayMs = 50
    const answers = await readCold(cluster, 96)
    await cluster.advance(3_000)
    const before = machine.disk.ioCalls
    await cluster.advance(1_000)
    expect(machine.disk.ioCalls - before).toBeGreaterThanOrEqual(800)
    expect(machine.disk.ioCalls - before).toBeLessThan(1_000)
    expect(answers.values).toBeGreaterThan(800)
    const startedMs = machine.ports.clock.monotonicMs()
    await cluster.run(writer.ask('SET', 'a', 'b'))
    expect(machine.ports.clock.monotonicMs() - startedMs).toBeLessThan(50)
    expect(answers.errors).toEqual(new Set())
  })
})

test('slow disk: it stalls: cold reads are shed, others are served, and the node recovers', async () => {
  await withCluster(
    { nodes: 1, seed: 6, node: { ...NODE, respTimeoutMs: 300 } },
    async (cluster) => {
      const client = await fill(cluster)
      const { faults } = cluster.machine(0).disk
      faults.readDelayMs = 10_000
      const readers = await RespClient.dial(cluster, 0, 'readers')
      const errors: string[] = []
      for (let round = 0; round < 8; round += 1) {
        const gets = Array.from({ length: 200 }, (_, i) =>
          readers.ask('GET', `key ${(round * 200 + i) % 1_000}`),
        )
        errors.push(
          ...(await cluster.run(Promise.all(gets))).map((each) => (each as Error).message),
        )
      }
      const count = (code: string) => errors.filter((error) => error?.includes(code)).length
      // Reads that time out stay in the disk's queue.
      expect(count('CASSIO_TIMEOUT')).toBeLessThanOrEqual(1_025)
      expect(errors.at(-1)).toMatch(/^TRYAGAIN CASSIO_OVERLOADED/)
      await cluster.run(client.ask('SET', 'a', 'b'))
      expect(await cluster.run(client.ask('GET', 'a'))).toBe('b')
      faults.readDelayMs = 0
      await cluster.advance(11_000)
      expect(await cluster.run(client.ask('GET', 'key 1'))).toBe(VALUE)
    },
  )
})
