// @ts-check
/** One system's client, in a process of its own. It runs each turn that its parent sends. */
const { setTimeout: pause } = require('node:timers/promises')
const clients = /** @type {Record<string, Function>} */ (require('../compare/clients'))
const { fail } = require('../../common/report')
const { machineMs } = require('./events')

const KEYS = 20_000
const VALUE = 'x'.repeat(100)
const PEAK_IN_FLIGHT = 64

const { client: name, addresses, options } = JSON.parse(process.argv[2] ?? '')
const connected = clients[name]?.(addresses, { consistency: 'QUORUM', ...options })

/** @param {{ rate?: number, seconds: number }} turn Without a rate, it saturates the system. */
async function run({ rate, seconds }) {
  const client = await connected
  /** @type {import('./events').Event[]} */
  const calls = []
  let done = 0
  const call = async () => {
    const [kind, fromMs] = [Math.random() < 0.5 ? 'set' : 'get', machineMs()]
    const answer = await client[kind](`k${Math.floor(Math.random() * KEYS)}`, VALUE)
    if (kind === 'get' && (answer ?? VALUE) !== VALUE) throw new Error(`wrong value: ${answer}`)
    done += 1
    if (rate !== undefined) calls.push({ kind, fromMs, toMs: machineMs() })
  }
  const startMs = machineMs()
  const lane = async () => {
    while (machineMs() < startMs + 1_000 * seconds) await call()
  }
  const running = rate === undefined ? Array.from({ length: PEAK_IN_FLIGHT }, lane) : []
  // Calls leave on schedule, however many are unanswered.
  while (rate !== undefined && running.length < rate * seconds) {
    const earlyMs = startMs + (1_000 * running.length) / rate - machineMs()
    if (earlyMs > 0) await pause(earlyMs)
    running.push(call().catch(fail))
  }
  await Promise.all(running)
  process.send?.({ done, calls })
}

process.on('message', (turn) => run(/** @type {any} */ (turn)).catch(fail))
process.on('disconnect', () => process.exit())
