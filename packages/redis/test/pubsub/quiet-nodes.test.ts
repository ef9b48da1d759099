import type { RegularWork } from '../../../kv/src/base/common/shared-timer'
import type { ClusterView } from '../../../kv/src/cluster/topology/cluster-view'
import { QuietNodes } from '../../src/pubsub/quiet-nodes'

/** A node that holds the promise of member 'b', and whose clock and ticks the test controls. */
function withPromise(featureLevel: number | undefined) {
  const viewAt = (level: number) =>
    ({ map: { featureLevel: level, removed: [] }, everyone: [] }) as unknown as ClusterView
  const world = {
    nowMs: 0,
    view: featureLevel === undefined ? undefined : viewAt(featureLevel),
    tick: () => {},
    viewAt,
  }
  const add = (work: RegularWork) => {
    world.tick = () => work.run(0)
    return { cancel() {} }
  }
  const nodes = new QuietNodes({
    regular: { add },
    view: () => world.view,
    nowMs: () => world.nowMs,
  })
  nodes.onPromise('b', 0)
  return { world, nodes }
}

describe('quiet nodes', () => {
  test('quiet nodes: this node was paused, and publishes before its next tick: no promise counts', () => {
    const { world, nodes } = withPromise(2)
    for (; world.nowMs < 4_000; world.nowMs += 400) world.tick()
    expect([...nodes.current()]).toEqual(['b'])
    world.nowMs += 1_000
    expect([...nodes.current()]).toEqual([])
    // The answer to a call from before the pause comes only now.
    world.tick()
    nodes.onPromise('b', 4_000)
    expect([...nodes.current()]).toEqual([])
  })

  test.each([
    [1, []],
    [2, ['b']],
  ])('quiet nodes: a founder has promised, and the first map has level %d: %j', (level, quiet) => {
    const { world, nodes } = withPromise(undefined)
    world.view = world.viewAt(level)
    nodes.onView()
    expect([...nodes.current()]).toEqual(quiet)
  })
})
