import { FixedDeadline } from '../../src/connection/fixed-deadline'

const NOW_MS = 100_000

/** A connection whose node's clock is `offsetMs` ahead of the process's. */
function nodeClock(clockId: string, offsetMs: number, receivedMs = NOW_MS) {
  return {
    clockId,
    offsetMs,
    receivedMs,
    nodeTimeAt(localMs: number) {
      return localMs + this.offsetMs
    },
  }
}

function inTenSeconds(...nodes: ReturnType<typeof nodeClock>[]) {
  const time = { monotonicMs: NOW_MS, wallMs: 5_000_000 }
  const clock = { earliestMs: 0, monotonicMs: () => time.monotonicMs, wallMs: () => time.wallMs }
  return { time, deadline: new FixedDeadline(clock, nodes, 10_000) }
}

test.each([
  ['higher, as after a suspension: the deadline stays', 60_500, 110_500],
  ['lower: the deadline comes earlier', 300, 110_300],
])("fixed deadline: a node's next reading is %s", (_, offsetMs, expectedMs) => {
  const node = nodeClock('a 1', 500)
  const { deadline } = inTenSeconds(node)
  node.offsetMs = offsetMs
  expect(deadline.on(node)).toBe(expectedMs)
  expect(deadline.on(nodeClock('a 1', offsetMs))).toBe(expectedMs)
})

test('fixed deadline: only the wall clock counts a sleep: the deadline comes earlier', () => {
  const node = nodeClock('a 1', 500)
  const { time, deadline } = inTenSeconds(node)
  time.wallMs += 30_000
  expect([deadline.localMs(), deadline.on(node)]).toEqual([80_000, 80_500])
})

test.each([
  ['has restarted', nodeClock('a 1', 500)],
  ['was last heard long ago', nodeClock('a 2', 500, 0)],
])('fixed deadline: a node %s: it is not covered', (_, known) => {
  const { deadline } = inTenSeconds(known)
  const node = nodeClock('a 2', 500)
  expect([deadline.covers(node), deadline.on(node)]).toEqual([false, Number.NEGATIVE_INFINITY])
})

test('fixed deadline: two addresses lead to one node: the better reading counts', () => {
  const [good, bad] = [nodeClock('a 1', 500), nodeClock('a 1', -30_000)]
  expect(inTenSeconds(good, bad).deadline.on(good)).toBe(110_500)
})
