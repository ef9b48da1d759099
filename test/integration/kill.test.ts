import { CassioError } from '@cassiopeia/client'
import { byTier } from '../tiers'
import { Cluster, memberIn } from './processes'
import { confinedTo } from './sockets'
import { Workload } from './workload'
import { Cleanup, FAILING_DEADLINE_MS, until } from './world'

const cleanup = new Cleanup()
afterAll(() => cleanup.run())

/** What a call that was under way when a node died may end with. */
const IN_FLIGHT = ['CASSIO_TIMEOUT', 'CASSIO_CONNECTION', 'CASSIO_FAILED', 'CASSIO_UNAVAILABLE']
const KEYS = Array.from({ length: byTier(30, 120) }, (_, i) => `kept-${i}`)

// The server's liveness.slow.test.ts checks in simulated time how soon gossip notices.
describe('processes: kill -9 of one of three', () => {
  /** Each test leaves it whole. */
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await Cluster.start(cleanup)
  })

  test('cluster: one node killed under load: QUORUM continues, ALL names it, it returns (RF=3)', async () => {
    const witness = cluster.nodes[0]!
    const victim = cluster.nodes[2]!
    const client = await cluster.client()
    await client.setMany(
      KEYS.map((key) => [key, `${key}-before`]),
      { consistency: 'ALL' },
    )
    const { generation } = memberIn(await client.status(victim.address), victim.address)

    const workload = new Workload('load')
    workload.run(client, 8)
    const enough = (sinceMs: number) => () => workload.succeededSince(sinceMs) >= byTier(100, 400)
    await until('calls before the kill', enough(0))
    const killedMs = performance.now()
    await victim.kill()

    const after = await until('the dead node is suspected', async () => {
      const status = await client.status(witness.address)
      return memberIn(status, victim.address).state === 'suspected' && status
    })
    expect(memberIn(after, victim.address).connected).toBe(false)
    await until('calls after the kill', enough(performance.now()))
    await workload.stop()
    expect(workload.lies).toEqual([])
    // Only what was under way may have failed, and only in the ways that are promised.
    expect(workload.failed.filter(({ startedMs }) => startedMs > killedMs)).toEqual([])
    expect(workload.failed.filter(({ error }) => !IN_FLIGHT.includes(error!.code))).toEqual([])

    const all = { consistency: 'ALL', timeoutMs: FAILING_DEADLINE_MS } as const
    const [read, ...writes] = await Promise.all([
      errorOf(client.get(KEYS[0]!, all)),
      errorOf(client.set('all', 'x', all)),
      errorOf(client.del(KEYS[1]!, all)),
    ])
    expect(read.applied).toBe('none')
    for (const error of [read, ...writes]) expectRefusal(error, victim.address)
    expect(await client.get('all')).toBeUndefined()
    for (const key of KEYS) {
      expect(await client.get(key, { consistency: 'ONE' })).toBe(`${key}-before`)
    }
    // What happens while it is away: a third overwritten, a third deleted, a third left alone.
    for (const [i, key] of KEYS.entries()) {
      if (i % 3 === 0) await client.set(key, `${key}-after`)
      if (i % 3 === 1) await client.del(key)
    }

    victim.start()
    await victim.untilSaid('listening')
    await until('the node that returned is alive', async () => {
      const status = await client.status(witness.address)
      const member = memberIn(status, victim.address)
      return member.state === 'alive' && member.generation > generation
    })
    await cluster.untilWhole()

    const alone = await cluster.client({
      contactPoints: [victim.address],
      ports: confinedTo(victim.address),
    })
    for (const [i, key] of KEYS.entries()) {
      const now = i % 3 === 0 ? `${key}-after` : i % 3 === 1 ? undefined : `${key}-before`
      // It has what it had; what it missed it may have learnt meanwhile.
      const own = await alone.get(key, { consistency: 'ONE' })
      expect([`${key}-before`, now]).toContain(own)
      expect(await alone.get(key, { consistency: 'QUORUM' })).toBe(now)
    }
    for (const consistency of ['QUORUM', 'ALL'] as const) await workload.verify(client, consistency)
    expect(workload.lies).toEqual([])
    await client.set('all', 'again', { consistency: 'ALL' })
    expect(await client.get('all', { consistency: 'ALL' })).toBe('again')
  })

  test('cluster: two of three killed: QUORUM is refused before any effect, ONE answers (RF=3)', async () => {
    const client = await cluster.client()
    await client.set('key', 'value', { consistency: 'ALL' })
    const [left, ...dead] = cluster.nodes
    await Promise.all(dead.map((node) => node.kill()))
    await until('the dead are suspected', async () => {
      const status = await client.status(left!.address)
      return dead.every((node) => memberIn(status, node.address).state === 'suspected')
    })
    const error = await errorOf(client.set('key', 'other', { timeoutMs: FAILING_DEADLINE_MS }))
    for (const { address } of dead) expectRefusal(error, address)
    expect(await client.get('key', { consistency: 'ONE' })).toBe('value')
    await client.set('lonely', 'value', { consistency: 'ONE' })

    for (const node of dead) node.start()
    await cluster.untilWhole()
    expect(await client.get('key', { consistency: 'ALL' })).toBe('value')
    expect(await client.get('lonely', { consistency: 'ALL' })).toBe('value')
  })
})

/**
 * The SDK repeats a call that lacks replicas until its deadline. If an attempt of a write is in
 * flight at that moment, the SDK cannot know the outcome. So the tests also read what was written.
 */
function expectRefusal(error: CassioError, dead: string): void {
  expect(error).toBeInstanceOf(CassioError)
  expect(error.causes.map(({ node }) => node)).toContain(dead)
  if (error.code === 'CASSIO_TIMEOUT' && error.applied === 'unknown') return
  expect([error.code, error.applied]).toEqual(['CASSIO_UNAVAILABLE', 'none'])
  expect(error.message).toContain(dead)
}

function errorOf(call: Promise<unknown>): Promise<CassioError> {
  return call.then(unexpected, (error: CassioError) => error)
}

function unexpected(): never {
  throw new Error('it should have been refused')
}
