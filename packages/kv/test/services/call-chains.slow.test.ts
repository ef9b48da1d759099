import { CassioError } from '@cassiopeia/protocol'
import { CallChains } from '../../src/services/keys/call-chains'
import { connectClient, withCluster } from '../node/support'

const OPTIONS = { nodes: 3, seed: 1, node: { partitionBits: 10 } }

/** Calls `act` when a node has decided a chained call for the first time, before it answers. */
function beforeFirstAnswer(act: () => void): void {
  const { run } = CallChains.prototype
  const spy = jest.spyOn(CallChains.prototype, 'run')
  spy.mockImplementation(async function (this: CallChains, ...given: Parameters<typeof run>) {
    spy.mockRestore()
    const answer = await run.apply(this, given)
    act()
    return answer
  })
}

test('call chains: a sent call is aborted: the next write waits only for its answer', () =>
  withCluster(OPTIONS, async (cluster) => {
    const [client, controller] = [await connectClient(cluster), new AbortController()]
    beforeFirstAnswer(() => controller.abort())
    const calls = [{}, {}, { signal: controller.signal }].map((options) =>
      client.increment('k', 1, options).catch((error) => error.applied),
    )
    expect(await cluster.run(Promise.all(calls))).toEqual([1, 2, 'unknown'])
    expect(await cluster.run(client.increment('k', 1, { timeoutMs: 200 }))).toBe(4)
  }))

test.each([false, true])(
  'call chains: the answer to a false condition is lost: a large value is read again (changed: %s)',
  (isChanged) =>
    withCluster(OPTIONS, async (cluster) => {
      const client = await connectClient(cluster)
      const take = () => client.set('k', 'x'.repeat(300), { ifAbsent: true })
      beforeFirstAnswer(() => {
        throw new CassioError('CASSIO_TIMEOUT', 'the answer was lost', { applied: 'unknown' })
      })
      const [, lost, last] = await cluster.run(
        Promise.all([
          take(),
          take().catch((error) => error.code),
          isChanged ? client.set('k', 'new', { consistency: 'SERIAL' }) : take(),
        ]),
      )
      expect(lost).toEqual(isChanged ? 'CASSIO_FAILED' : last)
    }),
)
