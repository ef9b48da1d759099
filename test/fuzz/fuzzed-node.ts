import type { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { connectClient, withCluster } from '../../packages/kv/test/node/support'
import type { NodeOptions, SimulatedCluster } from '../../packages/server/src'
import { Mutator } from './mutator'

export const SECRET = 'the secret of the fuzzed node'

/** Texts of errors that the node's code has not raised on purpose. */
const ACCIDENT = new RegExp(
  [
    ...['CASSIO_INTERNAL', 'is not a function', 'is not iterable', 'Cannot read propert'],
    ...['Cannot destructure', 'Cannot convert', 'is out of range\\. It', 'must be of type'],
    ...['Invalid (typed array|array|string) length', 'outside (the|buffer) bounds', 'call stack'],
  ].join('|'),
)

export interface FuzzedNode {
  readonly cluster: SimulatedCluster
  readonly address: string
  readonly mutator: Mutator
  /** Notes an answer that shows an accident, and throws if the node has stopped. */
  judge(input: () => string, answer: string): void
}

/** Lets `send` give a node odd input. The node must then serve, also after a restart. */
export async function fuzzNode(
  seed: number,
  options: Partial<NodeOptions>,
  send: (node: FuzzedNode) => Promise<void>,
): Promise<void> {
  const access = options.secret === undefined ? {} : { secret: options.secret }
  const node = { partitionBits: 10, ...options }
  await withCluster({ nodes: 1, seed, node }, async (cluster) => {
    const accidents: string[] = []
    await send({
      cluster,
      address: cluster.contactPoints[0]!,
      mutator: new Mutator(new KeyedRandom(seed, 'fuzz')),
      judge(input, answer) {
        const [fatal] = cluster.fatalErrors
        if (fatal !== undefined) throw new Error(`${input().slice(0, 600)}\n  → ${fatal.stack}`)
        const at = answer.search(ACCIDENT)
        if (at < 0) return
        const excerpt = answer.slice(Math.max(0, at - 100), at + 200)
        accidents.push(`${input().slice(0, 600)} → ${excerpt}`)
      },
    })
    expect(accidents).toEqual([])
    for (const name of ['before', 'after']) {
      const client = await connectClient(cluster, { name, ...access })
      await cluster.run(expectService(client, name))
      if (name === 'before') await cluster.run(cluster.restart(0))
    }
    const logged = cluster.machine(0).logLines()
    expect(logged.filter((line) => ACCIDENT.test(JSON.stringify(line)))).toEqual([])
    expect(cluster.fatalErrors).toEqual([])
  })
}

async function expectService(client: CassioClient, name: string): Promise<void> {
  const key = `still serving/${name}`
  await client.set(key, 1)
  expect(await client.increment(key)).toBe(2)
  const keys: string[] = []
  for await (const each of client.keys({ keyEncoding: 'buffer' })) keys.push(`${each}`)
  expect(keys).toContain(key)
  await Promise.all([client.status(), client.leases(), client.keyspaces.list({ sizes: true })])
  await client.disconnect()
}
