/**
 * What a request costs three nodes, with 64 in flight. Rates vary twofold between machines, but the
 * simulator's counts do not. A change that raises one must change this table, and say why in its
 * commit. So must a change that lowers one, or the gain could slip away unseen.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'

const COUNTS = {
  set: { messages: 5, socketWrites: 0.26, syncs: 0.16, timers: 0.05, promises: 2.9, heapKib: 17.8 },
  get: { messages: 3, socketWrites: 0.46, syncs: 0, timers: 0.07, promises: 0.3, heapKib: 12.5 },
  increment: {
    messages: 7,
    socketWrites: 0.8,
    syncs: 0.58,
    timers: 0.08,
    promises: 37,
    heapKib: 72,
  },
  transaction: {
    messages: 30,
    socketWrites: 2.5,
    syncs: 1.8,
    timers: 2.2,
    promises: 198,
    heapKib: 368,
  },
  insert: { messages: 4, socketWrites: 0.3, syncs: 0.19, timers: 0.02, promises: 6.5, heapKib: 34 },
  select: { messages: 2, socketWrites: 0.23, syncs: 0, timers: 0.02, promises: 4.2, heapKib: 29 },
  condition: {
    messages: 15.5,
    socketWrites: 2.8,
    syncs: 1,
    timers: 1,
    promises: 96,
    heapKib: 167,
  },
}

/** Any change of timing makes other batches, and moves gossip into the measurement or out of it. */
const TOLERANCES = {
  messages: (count: number) => 0.1 * count,
  socketWrites: (count: number) => 0.3 * count,
  syncs: (count: number) => 0.3 * count + 0.02,
  timers: (count: number) => 0.05 * count + 0.1,
  promises: (count: number) => 0.03 * count + 0.7,
  // Each version of V8 has its own sizes of objects.
  heapKib: (count: number) => (process.version.startsWith('v20.') ? 0.1 : 0.5) * count,
}

test('costs of requests: messages, syncs, timers, promises and allocations stay as listed', () => {
  const script = join(__dirname, 'request-counts-process.js')
  const found = JSON.parse(
    execFileSync(process.execPath, ['--no-opt', script], { encoding: 'utf8' }),
  )
  const changes = Object.entries(COUNTS).flatMap(([request, counts]) =>
    Object.entries(counts).flatMap(([name, count]) => {
      const now = found[request][name]
      const isSame = Math.abs(now - count) <= TOLERANCES[name as keyof typeof TOLERANCES](count)
      return isSame ? [] : [`${request}: ${name} was ${count}, and is ${now}`]
    }),
  )
  expect(changes).toEqual([])
  // Nodes that have served only keys have loaded nothing of CQL.
  expect(found.cqlModules).toEqual([])
})
