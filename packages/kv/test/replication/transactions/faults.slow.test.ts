import { byTier } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { connectClient, failure, withCluster } from '../../node/support'
import { interceptSteps } from '../paxos/steps/steps'
import { type Internal, partsOf, writeAll } from './internals'

afterEach(() => jest.restoreAllMocks())

const isRecord = (key: Buffer) => key[0] === 0xff && key[1] === 0

/**
 * The node dies when one replica only has the record of its transaction, and starts again. It finds two that have none, and
 * takes the record for its next transaction. Before it writes there, another node finds out from the third replica that the
 * first transaction takes place, and changes x. After it, nobody can find that out for y any more.
 */
test('a node restarts: its last transaction commits completely, or not at all', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const { simulation } = cluster
    const client = await connectClient(cluster)
    await cluster.run(
      client.setMany([
        ['x', 'old'],
        ['y', 'old'],
      ]),
    )
    // Two replicas never get the record, the third one does.
    const third = partsOf(cluster, 2).serial.steps.parts.replica
    let hasDied = false
    const lost = interceptSteps(['accept'], async ({ key }, serve, replica) => {
      if (!isRecord(key)) return serve()
      if (replica !== third) return new Promise(() => {})
      const answer = await serve()
      if (!hasDied) cluster.kill(0)
      hasDied = true
      return answer
    })
    writeAll(partsOf(cluster, 0), ['x', 'y']).catch(() => {})
    await cluster.advance(200)
    expect(hasDied).toBe(true)
    lost.mockRestore()
    await cluster.run(cluster.restart(0))
    await cluster.advance(500)

    const again = partsOf(cluster, 0)
    // Its answers about the record are not the quickest.
    interceptSteps(['prepare'], async ({ key }, serve, replica) => {
      if (isRecord(key) && replica === again.serial.steps.parts.replica) await simulation.sleep(30)
      return serve()
    })
    const { locks } = again.transactions.commits
    const lock = locks.lock.bind(locks)
    locks.lock = async (...args: unknown[]) => {
      // A key that takes its time.
      await simulation.sleep(600)
      return lock(...args)
    }
    const readX = client.get('x', { consistency: 'QUORUM' })
    readX.catch(() => {})
    const reader = partsOf(cluster, 1)
    const x = reader.serial.read(Buffer.from('x'), reader.time.refresh() + 5_000)
    await cluster.advance(850)
    const next = writeAll(again, ['p', 'q'])
    expect(await cluster.run(next)).toBe('done')
    await cluster.run(x)
    await cluster.advance(30_000)
    const found = await cluster.run(
      client.transaction((t) => Promise.all([t.get('x'), t.get('y')])),
    )
    expect([
      ['old', 'old'],
      ['new', 'new'],
    ]).toContainEqual(found)
  })
})

/** Keys of one replica each, held by the node at `address`. */
function keysHeldBy(client: Internal, address: string, count: number): string[] {
  const keys: string[] = []
  for (let i = 0; keys.length < count; i += 1) {
    const key = `key-${i}`
    if (client.where(key).replicas[0].address === address) keys.push(key)
  }
  return keys
}

test('a node that starts again while another one is away: transactions on its own keys continue', async () => {
  await withCluster({ nodes: 2, seed: 1, node: { replicationFactor: 1 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const [a, b] = cluster.contactPoints as [string, string]
    const [x, y, z] = keysHeldBy(client, a, 3) as [string, string, string]
    const [far] = keysHeldBy(client, b, 1) as [string]
    const viaA = partsOf(cluster, 0).transactions
    // The other node dies once the transaction has been decided on, and then this one.
    const slots = viaA.commits.slotsOf(0)
    const decide = slots.decide.bind(slots)
    slots.decide = async (...args: unknown[]) => {
      const isDone = await decide(...args)
      cluster.kill(1)
      return isDone
    }
    const error = await cluster.run(failure(writeAll(partsOf(cluster, 0), [x, far])))
    expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
    await cluster.run(cluster.restart(0))
    await cluster.advance(10_000)
    const answers: unknown[] = []
    for (let i = 0; i < 3; i += 1) {
      answers.push(await cluster.run(writeAll(partsOf(cluster, 0), [y, z])))
    }
    expect(answers).toEqual(['done', 'done', 'done'])
  })
})

test('64 transactions that a lost node has cut short do not stop those on other keys', async () => {
  await withCluster({ nodes: 2, seed: 1, node: { replicationFactor: 1 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const [a, b] = cluster.contactPoints as [string, string]
    const near = keysHeldBy(client, a, 66)
    const far = keysHeldBy(client, b, 64)
    const parts = partsOf(cluster, 0)
    const { transactions } = parts
    const all = Promise.allSettled(far.map((key, i) => writeAll(parts, [near[i]!, key])))
    // They have read, and are about to lock.
    const { locks } = transactions.commits
    const lock = locks.lock.bind(locks)
    locks.lock = (...args: unknown[]) => {
      if (cluster.isRunning(1)) cluster.kill(1)
      return lock(...args)
    }
    await cluster.run(all)
    await cluster.advance(30_000)
    expect(await cluster.run(writeAll(parts, [near[64]!, near[65]!]))).toBe('done')
  })
})

test('a node with a damaged table restarts, even with a promise on one of its keys', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster, 1)
    for (let i = 0; i < 20; i += 1) await cluster.run(client.ask('INCR', `n${i}`))
    const { store } = partsOf(cluster, 0)
    await cluster.run(store.flush())
    const { disk } = cluster.machine(0)
    const tables = disk.paths().filter((path) => path.startsWith('/data/tables/'))
    cluster.kill(0)
    for (const path of tables) disk.flipBit(path, 8 * 200)
    const end = await cluster.run(
      cluster.restart(0).then(
        () => 'started',
        (error) => error,
      ),
      60_000,
    )
    expect(end).toBe('started')
  })
})

/** Something happens between the locks and the decision, or after it. */
function around(
  parts: Internal,
  before: () => Promise<unknown>,
  after: () => void = () => {},
): void {
  const slots = parts.transactions.commits.slotsOf(0)
  const decide = slots.decide.bind(slots)
  slots.decide = async (...args: unknown[]) => {
    await before()
    const isDone = await decide(...args)
    after()
    return isDone
  }
}

test('a node is cut off as a transaction commits: it is not acknowledged before others see it', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster, { name: 'other' })
    const parts = partsOf(cluster, 0)
    around(
      parts,
      async () => {},
      () => cluster.partition([[0], [1, 2]]),
    )
    const error = await cluster.run(failure(writeAll(parts, ['x', 'y'])))
    expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
    expect(await cluster.run(client.getMany(['x', 'y'], { timeoutMs: 10_000 }))).toEqual([
      'new',
      'new',
    ])
    cluster.heal()
  })
})

test('a write with a timestamp of its own meets a lock: it waits, as others do', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const parts = partsOf(cluster, 0)
    around(parts, () => cluster.simulation.sleep(300))
    const work = writeAll(parts, ['x', 'y'])
    await cluster.advance(100)
    const stamped = client.set('x', 'stamped', {
      timestamp: cluster.machine(0).ports.clock.wallMs() + 1_000,
    } as never)
    const plain = client.set('y', 'plain')
    const ends = await cluster.run(Promise.allSettled([stamped, plain, work]))
    expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'fulfilled'])
  })
})

test('a replica that got a lock by a hint keeps it over a restart', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const parts = partsOf(cluster, 0)
    cluster.kill(2)
    around(parts, () => cluster.simulation.sleep(4_000))
    const work = writeAll(parts, ['x', 'y'])
    await cluster.advance(100)
    const locked = () =>
      [...partsOf(cluster, 2).local.promises.all()].filter((each: Internal) => each.isLocked).length
    await cluster.run(cluster.restart(2))
    await cluster.advance(1_500)
    const before = locked()
    await cluster.run(cluster.restart(2))
    const after = locked()
    expect(await cluster.run(work)).toBe('done')
    expect([before, after]).toEqual([2, 2])
  })
})

test('a replica hangs: a read of a key that is being changed does not wait for it', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const { simulation } = cluster
    const errors: string[] = []
    const note = (error: Error) => errors.push(`${Math.round(simulation.nowMs)} ${error.message}`)
    const [a, b] = [partsOf(cluster, 0), partsOf(cluster, 1)]
    const increments = async (parts: Internal, untilMs: number) => {
      const act = ({ value }: Internal) => ({
        next: { bytes: Buffer.from(String(Number(value?.bytes ?? 0) + 1)), kind: 1, expiryMs: 0 },
        result: 1,
      })
      while (simulation.nowMs < untilMs)
        await parts.serial.run(Buffer.from('n'), act, parts.time.refresh() + 5_000).catch(note)
    }
    const lookAll = async (untilMs: number) => {
      const took: number[] = []
      while (simulation.nowMs < untilMs) {
        const beganMs = simulation.nowMs
        await b.serial.read(Buffer.from('n'), b.time.refresh() + 5_000).catch(note)
        took.push(simulation.nowMs - beganMs)
        await simulation.sleep(3)
      }
      return took.sort((x, y) => x - y)
    }
    const measure = async () => {
      const untilMs = simulation.nowMs + byTier(1_500, 4_000)
      const [took] = await cluster.run(Promise.all([lookAll(untilMs), increments(a, untilMs)]))
      return { reads: took!.length, median: took![took!.length >> 1]!, longest: took!.at(-1)! }
    }
    cluster.pause(2)
    const hung = await measure()
    cluster.resume(2)
    expect(hung.longest).toBeLessThan(500)
  })
})
