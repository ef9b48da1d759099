import type { NodeDelays } from '@cassiopeia/protocol'
import { RecentDelays } from '../../../src/base/telemetry/recent-delays'
import { findSlowNodes, typicalPingMs } from '../../../src/cluster/health/slow-nodes'

const QUICK = { loopMs: 1, diskMs: 2, pingMs: 1 }
const BUSY = { loopMs: 20, diskMs: 60, pingMs: 40 }
const FAR = { ...QUICK, pingMs: 40 }
const IDLE = { loopMs: 1, pingMs: 1 }

function find(own: NodeDelays, peers: NodeDelays[], isReported = false) {
  const state = { address: 'own', own: { ...QUICK, ...own }, peers }
  return findSlowNodes({ ...state, isReported: () => isReported })
}

describe('slow nodes', () => {
  test.each<[string, NodeDelays, NodeDelays[], string[]]>([
    ['all are quick', {}, [QUICK, QUICK], []],
    ['all are busy', BUSY, [BUSY, BUSY], []],
    ['twice as busy as the others', { loopMs: 40, diskMs: 120 }, [BUSY, BUSY], []],
    ['in another zone', { pingMs: 5 }, [QUICK, QUICK], []],
    ['no peer has reported', BUSY, [], []],
    ['only the peers are slow', {}, [BUSY, BUSY], []],
    ['the only node that writes', { diskMs: 30 }, [IDLE, IDLE], []],
    ['a peer reports nonsense', { diskMs: 30 }, [{ diskMs: null as never }], []],
    ['a slow link', FAR, [QUICK, QUICK], ['link-slow']],
    ['two of five are slow', FAR, [QUICK, FAR, QUICK, QUICK], ['link-slow']],
    ['three of five are slow', FAR, [QUICK, FAR, FAR, QUICK], []],
    ['a slow disk', { diskMs: 30 }, [QUICK, QUICK], ['disk-slow']],
    ['a slow disk and link', { ...FAR, diskMs: 30 }, [QUICK, QUICK], ['disk-slow', 'link-slow']],
    ['a late loop delays syncs and pings', BUSY, [QUICK, QUICK], ['processor-slow']],
    [
      'syncs take longer than the loop explains',
      { ...BUSY, diskMs: 500 },
      [QUICK, QUICK],
      ['processor-slow', 'disk-slow'],
    ],
  ])('slow nodes: %s', (_name, own, peers, kinds) => {
    expect(find(own, peers).map(({ kind }) => kind)).toEqual(kinds)
  })

  test.each([
    [8, false, 0],
    [8, true, 1],
    [5, true, 0],
  ])('slow nodes: pings of %i ms, reported before: %s: %i problems', (pingMs, was, count) => {
    expect(find({ pingMs }, [QUICK, QUICK], was)).toHaveLength(count)
  })

  test.each([
    [[1, 40], 1],
    [[40, 1, 1, 40], 1],
    [[40, 40, 1], 40],
  ])('slow nodes: round trips of %j ms: half of the peers answer in %i', (pingsMs, ms) => {
    expect(typicalPingMs(pingsMs)).toBe(ms)
  })

  test('slow nodes: a delay counts from its fourth sample, until newer ones replace them', () => {
    const delays = new RecentDelays()
    const seen = [50, 50, 50, 50, ...Array(13).fill(1)].map((ms) => {
      delays.add(ms)
      return delays.recurringMs
    })
    expect(seen).toEqual([0, 0, 0, ...Array(13).fill(50), 1])
  })
})
