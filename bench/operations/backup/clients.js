/** The application during a drill: transfers between accounts, and requests at a fixed rate. */
const { setTimeout: sleep } = require('node:timers/promises')

const ACCOUNTS = Array.from({ length: 100 }, (_, i) => `account/${i}`)
const BALANCE = 1_000
const TRANSFER_LOOPS = 4
const TRANSFER_PAUSE_MS = 50

const pick = (count) => Math.floor(Math.random() * count)

async function sumOfAccounts(client) {
  return (await client.getMany(ACCOUNTS)).reduce((sum, balance) => sum + balance, 0)
}

class Clients {
  /** Each request as `[dueAtMs, latencyMs]`, by the wall clock. */
  requests = []
  errors = []
  transfers = 0
  isRunning = true

  constructor(client) {
    this.client = client
  }

  async start(requestsPerSecond) {
    await this.client.setMany(ACCOUNTS.map((key) => [key, BALANCE]))
    for (let i = 0; i < TRANSFER_LOOPS; i += 1) void this.transfer()
    void this.request(requestsPerSecond)
  }

  stop() {
    this.isRunning = false
  }

  /** The percentiles of the requests whose time satisfies `isMeant`. */
  latencies(isMeant) {
    const all = this.requests.flatMap(([atMs, ms]) => (isMeant(atMs) ? [ms] : []))
    all.sort((a, b) => a - b)
    const at = (share) => all[Math.floor(share * (all.length - 1))]
    return { count: all.length, p50: at(0.5), p99: at(0.99), max: at(1) }
  }

  async transfer() {
    while (this.isRunning) {
      const from = pick(ACCOUNTS.length)
      const [a, b] = [from, (from + 1 + pick(ACCOUNTS.length - 1)) % ACCOUNTS.length]
      const amount = 1 + pick(9)
      const move = async (t) => {
        const [x, y] = await Promise.all([t.get(ACCOUNTS[a]), t.get(ACCOUNTS[b])])
        t.set(ACCOUNTS[a], x - amount)
        t.set(ACCOUNTS[b], y + amount)
      }
      await this.count(this.client.transaction(move), () => this.transfers++)
      await sleep(TRANSFER_PAUSE_MS)
    }
  }

  /** Latency counts from when a request was due, so a stall is not hidden. */
  async request(perSecond) {
    const startMs = performance.now()
    const dueOf = (sent) => startMs + (sent * 1_000) / perSecond
    for (let sent = 0; this.isRunning; await sleep(1)) {
      while (dueOf(sent) <= performance.now()) {
        const dueMs = dueOf(sent)
        const key = `session/${pick(1_000)}`
        const call = sent++ % 2 === 0 ? this.client.get(key) : this.client.set(key, sent)
        this.count(call, () => {
          this.requests.push([performance.timeOrigin + dueMs, performance.now() - dueMs])
        })
      }
    }
  }

  count(call, onDone) {
    return call.then(onDone, (error) => this.isRunning && this.errors.push(error.code))
  }
}

module.exports = { Clients, SUM: ACCOUNTS.length * BALANCE, sumOfAccounts }
