/** How long changes take to reach those who watch. */
const { get } = require('node:http')
const { performance } = require('node:perf_hooks')
const { CassioClient } = require('../../../packages/client')

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

/**
 * Sets keys at an even pace while others watch them, and takes the time from each call to each watcher's hearing of it.
 * @returns the delays in ms, in order
 */
async function delaysOf({ addresses, watchers, writes, perSecond }) {
  const client = new CassioClient({ contactPoints: addresses })
  await client.connect()
  const delays = []
  const hear = (value) => delays.push(performance.now() - Number(value))
  const streams = []
  for (let i = 0; i < watchers; i += 1) {
    streams.push(await watch(addresses[i % addresses.length], hear))
  }
  for (let i = 0; i < writes; i += 1) {
    await Promise.all([
      client.set(`w/${i % 100}`, String(performance.now())),
      pause(1_000 / perSecond),
    ])
  }
  const untilMs = performance.now() + 30_000
  while (delays.length < watchers * writes && performance.now() < untilMs) await pause(20)
  for (const stream of streams) stream.destroy()
  await client.disconnect()
  if (delays.length !== watchers * writes) {
    throw new Error(`${watchers * writes} changes were to be heard, and ${delays.length} were`)
  }
  return delays.sort((a, b) => a - b)
}

/** Resolves once the watch has begun. */
function watch(address, hear) {
  return new Promise((resolve, reject) => {
    const request = get(`http://${address}/v1/watch?prefix=w/`, { agent: false }, (response) => {
      let rest = ''
      response.setEncoding('utf8')
      response.on('data', (text) => {
        const lines = (rest + text).split('\n')
        rest = lines.pop()
        for (const line of lines) {
          const { event, value } = JSON.parse(line)
          if (event === 'change') hear(value)
          else if (event !== 'heartbeat') throw new Error(line)
        }
        resolve(request)
      })
    })
    request.once('error', reject)
  })
}

module.exports = { delaysOf }
