const { IDLE_MS, sees, sum } = require('./world')

/** A node hangs for these times. The last one stands for a dead node. */
const STALLS_MS = [2_500, 3_000, 3_250, 3_500, 6_000]
const STEP_MS = 25
/** Each length is tried this often. */
const TRIALS = 4
/** One node in this many hangs at a time, which makes large clusters quicker to measure. */
const NODES_PER_VICTIM = 9

/**
 * Stops nodes without closing their connections.
 * @returns when the others suspect a dead node, and what share of them suspects one that returns.
 */
async function measureSuspicions(world, nodes) {
  const cluster = await world.found(nodes, { antiEntropy: false })
  await cluster.advance(IDLE_MS + 1_000)
  const waiting = Array.from({ length: TRIALS }, () => STALLS_MS).flat()
  const results = []
  for (let round = 0; waiting.length > 0; round += 1) {
    const stalls = waiting.splice(0, Math.max(1, Math.floor(nodes / NODES_PER_VICTIM)))
    const victims = stalls.map((ms, at) => ({ ms, index: (at * NODES_PER_VICTIM + round) % nodes }))
    results.push(...(await stall(cluster, nodes, victims)))
    // The odd time lets each stall begin at another point between two heartbeats.
    await cluster.advance(1_537)
  }
  const of = (ms) => results.filter((result) => result.ms === ms)
  const noticedMs = of(STALLS_MS.at(-1)).flatMap(({ noticed }) => [...noticed.values()])
  const falseShares = STALLS_MS.slice(0, -1).map((ms) => {
    const suspecting = sum(of(ms).map(({ noticed }) => noticed.size))
    return suspecting / sum(of(ms).map(({ observers }) => observers))
  })
  const meanMs = sum(noticedMs) / noticedMs.length
  return { nodes, meanMs, lastMs: Math.max(...noticedMs), falseShares }
}

async function stall(cluster, nodes, victims) {
  const isObserver = (index) => victims.every((victim) => victim.index !== index)
  const observers = Array.from({ length: nodes }, (_, index) => index).filter(isObserver)
  const results = victims.map((each) => ({
    ...each,
    observers: observers.length,
    noticed: new Map(),
  }))
  for (const { index } of victims) cluster.pause(index)
  const endMs = Math.max(...victims.map(({ ms }) => ms)) + 1_000
  for (let nowMs = STEP_MS; nowMs <= endMs; nowMs += STEP_MS) {
    await cluster.advance(STEP_MS)
    for (const { index, ms, noticed } of results) {
      if (ms === nowMs) cluster.resume(index)
      for (const observer of observers) {
        if (!noticed.has(observer) && !sees(cluster, observer, index)) noticed.set(observer, nowMs)
      }
    }
  }
  return results
}

module.exports = { STALLS_MS, measureSuspicions }
