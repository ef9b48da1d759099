import type { RegularWork } from '../../../kv/src/base/common/shared-timer'
import type { ClusterView } from '../../../kv/src/cluster/topology/cluster-view'
import { QuietNodes } from '../../src/pubsub/quiet-nodes'

const VIEW = { map: { removed: [] }, everyone: [] } as unknown as ClusterView

/** A node that holds the promise of member 'b', and whose clock and ticks the test controls. */
function withPromise(view: ClusterView | undefined) {
  const world = { nowMs: 0, view, tick: () => {} }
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
    const { world, nodes } = withPromise(VIEW)
    for (; world.nowMs < 4_000; world.nowMs += 400) world.tick()
    expect([...nodes.current()]).toEqual(['b'])
    world.nowMs += 1_000
    expect([...nodes.current()]).toEqual([])
    // The answer to a call from before the pause comes only now.
    world.tick()
    nodes.onPromise('b', 4_000)
    expect([...nodes.current()]).toEqual([])
  })

  test('quiet nodes: a founder has promised before the first map: the promise counts', () => {
    const { world, nodes } = withPromise(undefined)
    world.view = VIEW
    nodes.onView()
    expect([...nodes.current()]).toEqual(['b'])
  })
})
