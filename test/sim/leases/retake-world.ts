import { CassioClient, type Lease } from '@cassiopeia/client'
import { KeyedRandom, sleep } from '@cassiopeia/env'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { FAULTS, type FaultName } from './faults'

const TTL_MS = 2_000
const KEYS = 6
/** After the last fault, the lease and the keepers have this long to put everything right. */
const CALM_MS = 20_000
const OUTAGES: readonly FaultName[] = [
  'kill a node',
  'kill two nodes',
  'pause two nodes',
  'cut two nodes off',
  'fill two disks',
  'kill all nodes',
]

/**
 * A program sets and deletes keys under a lease with `retake`, while it is cut off and the nodes
 * fail. Each time that it is cut off, a rival takes one of its other keys.
 * @returns what is wrong in the end, in words.
 */
export async function runRetakeWorld(seed: number, rounds = 4): Promise<string[]> {
  const node = { segmentBytes: 4_096 }
  const cluster = await startCluster({ nodes: 3, node, simulated: true, seed: `retake ${seed}` })
  try {
    return await cluster.run(() => play(cluster, new KeyedRandom(seed, 'retakes'), rounds))
  } finally {
    await cluster.close()
  }
}

async function play(
  cluster: SimulatedCluster,
  random: KeyedRandom,
  rounds: number,
): Promise<string[]> {
  const { simulation, contactPoints } = cluster
  const [holder, rival] = ['holder', 'rival'].map(
    (name) => new CassioClient({ contactPoints, ports: cluster.clientPorts(name) }),
  ) as [CassioClient, CassioClient]
  await Promise.all([holder.connect(), rival.connect()])
  const lease = await holder.lease('holder', { ttlMs: TTL_MS, retake: true })
  const expected = new Map<string, unknown>([['steady', 0]])
  for (let round = 0; round < rounds; round += 1) {
    expected.set(`contested/${round}`, 0).set(`deleted/${round}`, 0)
  }
  await lease.setMany(expected)
  const write = (key: string, value: unknown): void => {
    expected.set(key, value)
    void (value === undefined ? lease.del(key) : lease.set(key, value)).catch(() => {})
  }
  let isBusy = true
  void (async () => {
    for (let step = 1; isBusy; step += 1) {
      write(`busy/${random.below(KEYS)}`, random.chance(0.6) ? step : undefined)
      await sleep(cluster.clientPorts('holder').timers, random.below(1_500))
    }
  })()
  for (let round = 0; round < rounds; round += 1) {
    cluster.partition([['holder'], [0, 1, 2, 'rival']])
    await simulation.sleep(random.below(3 * TTL_MS))
    write(`deleted/${round}`, undefined)
    await takeKey(rival, `contested/${round}`, random)
    expected.set(`contested/${round}`, 'rival')
    await simulation.sleep(TTL_MS)
    cluster.heal()
    await simulation.sleep(random.below(2_000))
    const { end } = FAULTS[OUTAGES[random.below(OUTAGES.length)]!]({
      cluster,
      programs: [],
      home: [],
      random,
    })
    await simulation.sleep(random.below(4 * TTL_MS))
    isBusy = round < rounds - 1
    await end()
    const stopped = [0, 1, 2].filter((index) => !cluster.isRunning(index))
    await Promise.all(stopped.map((index) => cluster.restart(index)))
    await simulation.sleep(3_000)
  }
  await simulation.sleep(CALM_MS)
  return differences(rival, lease, expected)
}

/** Writes the key with a lease of its own, or with a plain write. */
async function takeKey(rival: CassioClient, key: string, random: KeyedRandom): Promise<void> {
  if (random.chance(0.5)) await rival.set(key, 'rival')
  else await (await rival.lease(key, { ttlMs: 600_000 })).set(key, 'rival')
}

async function differences(
  reader: CassioClient,
  lease: Lease,
  expected: ReadonlyMap<string, unknown>,
): Promise<string[]> {
  const found = await reader.getMany(expected.keys())
  const wrong = [...expected].flatMap(([key, value], index) =>
    found[index] === value ? [] : [`${key} is ${found[index]}, not ${value}`],
  )
  return lease.signal.aborted ? ['the lease is lost', ...wrong] : wrong
}
