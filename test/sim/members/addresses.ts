import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { picker, type Workload } from '../small-workload'

const FOUNDERS = [0, 1, 2]
/** The index of a member without data. */
const SPARE = 3
const SETTLE_MS = 30_000
const KEYS = Array.from({ length: 30 }, (_, i) => `k${i}`)

/**
 * Members take each other's addresses, as pods do. Afterwards the founders must serve their data,
 * and commands must find each founder by its id and by its present address.
 */
export const playAddresses: Workload = (seed) => {
  const pick = picker(seed, 'addresses')
  const node = { replicationFactor: 2, antiEntropy: false }
  return onCluster({ seed, nodes: FOUNDERS.length, node }, async (cluster) => {
    const { simulation, contactPoints, members } = cluster
    const client = await connectSdk(cluster, 'app')
    await client.setMany(KEYS.map((key) => [key, key] as const))
    await cluster.startNewcomer()
    cluster.kill(SPARE)
    const steps: string[] = []
    while (steps.length < 3) {
      const [one, other] = [pick(FOUNDERS), pick([...FOUNDERS, SPARE, SPARE])]
      const [stop, address] = [pick(['kill', 'powerCut'] as const), contactPoints[one]!]
      steps.push(`${stop} ${one}, with ${other}`)
      cluster[stop](one)
      if (other === SPARE) {
        cluster.readdress(SPARE, address)
        await cluster.restart(SPARE)
        await simulation.sleep(pick([1_000, 8_000]))
        cluster[stop](SPARE)
      } else if (other !== one) {
        cluster[stop](other)
        cluster.readdress(one, contactPoints[other]!)
        cluster.readdress(other, address)
        await cluster.restart(other)
      }
      await cluster.restart(one)
      await simulation.sleep(pick([0, 5_000]))
    }
    await simulation.sleep(SETTLE_MS)
    const scene = steps.join('; ')
    for (const index of FOUNDERS) {
      const { nodeId } = cluster.node(index)
      const address = contactPoints[index]!
      const requests = [
        [{ remove: [nodeId] }, 'answers: drain it instead'],
        [{ add: [address] }, 'has its share already'],
      ] as const
      for (const [request, refusal] of requests) {
        const answer = await members.ask('plan', request).then(() => 'accepted', String)
        if (!answer.includes(refusal))
          return `mistaken-member: ${scene}: ${JSON.stringify(request)}: ${answer}`
      }
    }
    const values = await client.getMany(KEYS, { consistency: 'ALL' }).catch(String)
    return `${values}` === `${KEYS}` ? undefined : `not-served: ${scene}: ${values}`
  })
}
