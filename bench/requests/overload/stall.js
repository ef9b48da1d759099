/** What writes cost the nodes when all of them stop for a moment just as the writes are sent. */
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { cpuMicros } = require('../../common/cpu-time')

const STALL_MS = 600
const ROUNDS = 3
const VALUE = 'x'.repeat(400)
const TIMEOUT_MS = 30_000
/** The client with default options, and one that never repeats a write. */
const CLIENTS = { patient: { attemptTimeoutMs: TIMEOUT_MS }, usual: {} }

/** @returns the sums of all rounds for each client. Processor times are null without /proc. */
async function measureStall({ addresses, pids }, checkout, writes) {
  const { CassioClient } = require(join(checkout, 'packages/client'))
  const usedMs = () => pids.reduce((sum, pid) => sum + cpuMicros(pid) / 1_000, 0)
  const burst = async (prefix, options) => {
    const client = new CassioClient({ contactPoints: addresses, timeoutMs: TIMEOUT_MS, ...options })
    await client.connect()
    // The client reaches the other nodes.
    await sleep(300)
    const beforeMs = usedMs()
    for (const pid of pids) process.kill(pid, 'SIGSTOP')
    const calls = Array.from({ length: writes }, (_, i) => client.set(`${prefix}/${i}`, VALUE))
    const outcomes = Promise.allSettled(calls)
    await sleep(STALL_MS)
    for (const pid of pids) process.kill(pid, 'SIGCONT')
    const failed = (await outcomes).filter(({ status }) => status === 'rejected').length
    const cpuMs = usedMs() - beforeMs
    await client.disconnect()
    return { failed, cpuMs }
  }
  await burst('warm', CLIENTS.patient)
  const sums = { patient: { failed: 0, cpuMs: 0 }, usual: { failed: 0, cpuMs: 0 } }
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const [name, options] of Object.entries(CLIENTS)) {
      const { failed, cpuMs } = await burst(`${name}-${round}`, options)
      sums[name].failed += failed
      sums[name].cpuMs += cpuMs
    }
  }
  return { writes, rounds: ROUNDS, stallMs: STALL_MS, ...sums }
}

module.exports = { measureStall }
