/** Keys by HTTP, as wrk asks for them. */
const { execFile } = require('node:child_process')
const { writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { outputOf, pinned } = require('../../peers/launch')

const KEYS = 10_000
const VALUE = 'x'.repeat(100)
const CONNECTIONS = 50
const LOADERS = 64
const MS = Object.freeze({ us: 0.001, ms: 1, s: 1_000, m: 60_000 })

const base64 = (text) => Buffer.from(text).toString('base64')
const nameOf = (i) => `k${String(i).padStart(6, '0')}`

/** How each system is asked to set and get a key. */
const REQUESTS = Object.freeze({
  cassio: {
    set: (key) => ['PUT', `/v1/keys/${key}`, VALUE],
    get: (key) => ['GET', `/v1/keys/${key}`, ''],
  },
  etcd: {
    set: (key) => [
      'POST',
      '/v3/kv/put',
      JSON.stringify({ key: base64(key), value: base64(VALUE) }),
    ],
    get: (key) => ['POST', '/v3/kv/range', JSON.stringify({ key: base64(key) })],
  },
})

/** wrk takes its requests from a script; this one takes them from a file, in random order. */
const SCRIPT = `
local requests = {}
function init(args)
  math.randomseed(os.time())
  for line in io.lines(args[1]) do
    local method, path, body = line:match("^(%S+) (%S+) ?(.*)$")
    if body == "" then body = nil end
    requests[#requests + 1] = wrk.format(method, path, { ["Content-Type"] = "text/plain" }, body)
  end
end
function request() return requests[math.random(#requests)] end
`

async function unavailable() {
  const found = await new Promise((resolve) => {
    execFile('wrk', ['-v'], (error) => resolve(error?.code !== 'ENOENT'))
  })
  if (!found) return 'apt-get install wrk'
  return (await outputOf('etcd', ['--version'])) === undefined
    ? 'apt-get install etcd-server'
    : undefined
}

/** Sets every key once. */
async function fill(system, address) {
  let next = 0
  const run = async () => {
    while (next < KEYS) {
      const [method, path, body] = REQUESTS[system].set(nameOf(next++))
      const answer = await fetch(`http://${address}${path}`, { method, body })
      if (!answer.ok) throw new Error(`${system}: ${answer.status} ${await answer.text()}`)
      await answer.arrayBuffer()
    }
  }
  await Promise.all(Array.from({ length: LOADERS }, run))
}

/** @param what 'set' or 'get'. @returns requests a second, and their latency in ms. */
async function load(system, what, address, { seconds, directory, cpus }) {
  const script = join(directory, 'requests.lua')
  const requests = join(directory, `${what}.txt`)
  writeFileSync(script, SCRIPT)
  const lines = Array.from({ length: KEYS }, (_, i) => REQUESTS[system][what](nameOf(i)).join(' '))
  writeFileSync(requests, `${lines.join('\n')}\n`)
  const flags = ['-t1', `-c${CONNECTIONS}`, `-d${seconds}s`, '--latency', '-s', script]
  const [command, args] = pinned(cpus, 'wrk', [...flags, `http://${address}`, '--', requests])
  const output = await outputOf(command, args)
  const perSecond = Number(/Requests\/sec:\s+([\d.]+)/.exec(output ?? '')?.[1])
  const failed = /Non-2xx or 3xx responses: (\d+)|Socket errors/.exec(output ?? '')
  if (!(perSecond > 0) || failed !== null) throw new Error(`${system}, ${what}: ${output}`)
  return { perSecond, p50: percentile(output, 50), p99: percentile(output, 99) }
}

function percentile(output, percent) {
  const [, number, unit] = new RegExp(`${percent}%\\s+([\\d.]+)(us|ms|s|m)`).exec(output)
  return Number(number) * MS[unit]
}

module.exports = { fill, load, unavailable }
