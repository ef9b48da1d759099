/** A client in one datacenter. Its argument is a job as JSON, and it prints the result as JSON. */
const { randomBytes } = require('node:crypto')
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('../../../packages/client')
const { Data } = require('../../operations/backup/data')

const { job, connect, ...options } = JSON.parse(process.argv[2])

/** The median and the 99th percentile, in milliseconds. */
function summary(times) {
  times.sort((a, b) => a - b)
  const at = (share) => times[Math.min(times.length - 1, Math.floor(times.length * share))]
  return { count: times.length, p50: at(0.5), p99: at(0.99), max: times.at(-1) }
}

async function timed(call) {
  const startMs = performance.now()
  await call()
  return performance.now() - startMs
}

const JOBS = {
  /** One request at a time, on many keys. */
  async latency(client, { levels, count }) {
    const value = randomBytes(100)
    const measure = async (call) => {
      const times = []
      for (let i = -count / 4; i < count; i += 1) {
        const ms = await timed(() => call(`${connect.datacenter}:${Math.abs(i)}`))
        if (i >= 0) times.push(ms)
      }
      return summary(times)
    }
    const results = {}
    for (const consistency of levels) {
      results[consistency] = {
        set: await measure((key) => client.set(key, value, { consistency })),
        get: await measure((key) => client.get(key, { consistency })),
      }
    }
    results.increment = { set: await measure((key) => client.increment(`count:${key}`, 1)) }
    return results
  },

  /** Sets at a steady rate. @returns the bytes of keys and values. */
  async write(client, { valueBytes, perSecond, seconds }) {
    const pending = []
    let bytes = 0
    const startMs = performance.now()
    for (let i = 0; i < perSecond * seconds; i += 1) {
      const aheadMs = startMs + (i * 1_000) / perSecond - performance.now()
      if (aheadMs > 0) await sleep(aheadMs)
      const key = `steady:${valueBytes}:${String(i).padStart(8, '0')}`
      bytes += key.length + valueBytes
      pending.push(client.set(key, randomBytes(valueBytes), { consistency: 'LOCAL_QUORUM' }))
    }
    await Promise.all(pending)
    return { bytes }
  },

  async load(client, { bytes }) {
    await new Data(bytes, 1_000).write(client)
    return {}
  },

  /** Gets and sets at QUORUM at a steady rate, until standard input ends. */
  async serve(client, { perSecond }) {
    let isOver = false
    process.stdin.on('end', () => (isOver = true)).resume()
    const [times, pending] = [[], new Set()]
    let errors = 0
    for (let i = 0; !isOver; i += 1) {
      const key = `served:${i % 1_001}`
      const call = i % 2 === 0 ? () => client.set(key, randomBytes(100)) : () => client.get(key)
      const ended = timed(call).then(
        (ms) => times.push(ms),
        () => (errors += 1),
      )
      pending.add(ended)
      void ended.then(() => pending.delete(ended))
      await sleep(1_000 / perSecond)
    }
    await Promise.all(pending)
    return { ...summary(times), errors }
  },

  async count(client) {
    let keys = 0
    const scan = { prefix: 'key:', consistency: 'LOCAL_QUORUM' }
    for await (const _ of client.keys(scan)) keys += 1
    return { keys }
  },
}

async function main() {
  const client = new CassioClient({ ...connect, connectTimeoutMs: 60_000, timeoutMs: 10_000 })
  await client.connect()
  const result = await JOBS[job](client, options).finally(() => client.disconnect())
  process.stdout.write(JSON.stringify(result))
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})
