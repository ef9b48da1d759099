import type { CassioClient } from '@cassiopeia/client'
import { CallError, type RedisClient } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'
import { nextWave } from './waves'

const OPENING_BALANCE = 100
const ACCOUNT_COUNTS = [3, 8, 40, 120]
const BURST_MAX = 3
/** Audits read this key too. It changes often, so they have to lock what they read. */
const VISITS = 'bank:visits'
const AUDIT_SHARE_MAX = 0.4
/** Large audits are rarer, so that a call reads no more accounts than this on average. */
const READS_PER_CALL = 10

const TRANSFER = `redis.call('DECRBY', KEYS[1], ARGV[1])
redis.call('INCRBY', KEYS[2], ARGV[1])
return redis.call('SET', KEYS[3], 'paid')`
/** Declares no keys, so the node finds them while the script runs. */
const AUDIT = `local balances = {}
for i, key in ipairs(ARGV) do balances[i] = redis.call('GET', key) end
redis.call('GET', '${VISITS}')
return balances`

interface Transfer {
  readonly from: string
  readonly to: string
  readonly amount: number
  /** A key that the transfer sets, and nothing else does. */
  readonly receipt: string
}

interface Clients {
  readonly worker: number
  readonly sdk: CassioClient
  readonly redis: RedisClient
}

const PAYERS: Record<string, (clients: Clients, transfer: Transfer) => Promise<unknown>> = {
  script: ({ redis }, { from, to, amount, receipt }) =>
    redis.call('EVAL', TRANSFER, 3, from, to, receipt, amount),
  exec: ({ redis }, { from, to, amount, receipt }) =>
    redis.multi([
      ['DECRBY', from, amount],
      ['INCRBY', to, amount],
      ['SET', receipt, 'paid'],
    ]),
  sdk: ({ sdk }, { from, to, amount, receipt }) =>
    sdk.transaction(async (transaction) => {
      const [payer, payee] = await Promise.all([transaction.get(from), transaction.get(to)])
      transaction.set(from, String(Number(payer) - amount))
      transaction.set(to, String(Number(payee) + amount))
      transaction.set(receipt, 'paid')
    }),
}

/**
 * Transfers between accounts, and audits that read all accounts in one transaction, through every
 * protocol. Each audit finds the opening total. In the end the balances follow from the receipts,
 * and a transfer has a receipt if it succeeded, and none if it was answered as not applied.
 */
export function bank(scene: Scene): Workload {
  const accounts = Array.from({ length: scene.pick(ACCOUNT_COUNTS) }, (_, i) => `bank:${100 + i}`)
  const transfers = new Map<Transfer, Outcome>()
  const auditors: Record<string, (clients: Clients) => Promise<unknown>> = {
    script: ({ redis }) => redis.call('EVAL_RO', AUDIT, 0, ...accounts),
    async exec({ redis }) {
      const [balances] = await redis.multi([
        ['MGET', ...accounts],
        ['GET', VISITS],
      ])
      return balances
    },
    sdk: ({ sdk }) =>
      sdk.transaction(async (transaction) => {
        const values = await Promise.all([VISITS, ...accounts].map((key) => transaction.get(key)))
        return values.slice(1)
      }),
    async http({ worker }) {
      const lines = [VISITS, ...accounts].map((key) => JSON.stringify({ do: 'get', key }))
      const { status, body } = await scene.http(worker, {
        method: 'POST',
        path: '/v1/batch?atomic&json=plain',
        headers: { 'Content-Type': 'application/x-ndjson' },
        body: Buffer.from(lines.join('\n')),
      })
      const results = body.toString().split('\n').slice(1, -1)
      if (results.length < accounts.length) throw new CallError(`${status} ${body}`, 'none')
      return results.map((line) => JSON.parse(line).value)
    },
  }

  async function audit(clients: Clients): Promise<void> {
    const door = scene.pick(Object.keys(auditors))
    const { outcome, value } = await scene.attempt(`audit by ${door}`, () =>
      auditors[door]!(clients),
    )
    if (outcome !== 'ok') return
    const total = (value as unknown[]).reduce<number>((sum, each) => sum + Number(each), 0)
    if (total !== accounts.length * OPENING_BALANCE) {
      scene.wrong('serializable', `by ${door}, ${accounts.length} accounts add up to ${total}`)
    }
  }

  async function pay(clients: Clients, door: string): Promise<void> {
    const from = scene.pick(accounts)
    const to = scene.pick(accounts.filter((account) => account !== from))
    const receipt = `bank:receipt:${scene.unique()}`
    const transfer = { from, to, amount: 1 + scene.random.below(9), receipt }
    const what = `${receipt} by ${door}: ${transfer.amount} from ${from} to ${to}`
    const { outcome } = await scene.attempt(what, () => PAYERS[door]!(clients, transfer))
    transfers.set(transfer, outcome)
  }

  return {
    async begin() {
      const redis = scene.redis(0)
      const opening = accounts.map((account) => ['SETNX', account, OPENING_BALANCE])
      await scene.persist(() => redis.multi(opening))
    },
    async work(worker) {
      const clients = { worker, sdk: await scene.sdk(worker), redis: scene.redis(worker) }
      const visitor = scene.redis(worker + 1)
      while (!scene.isOver) {
        const door = scene.pick(Object.keys(PAYERS))
        const count = door === 'sdk' ? 1 + scene.random.below(BURST_MAX) : 1
        const calls = scene.random.chance(
          Math.min(AUDIT_SHARE_MAX, READS_PER_CALL / accounts.length),
        )
          ? [audit(clients)]
          : Array.from({ length: count }, () => pay(clients, door))
        const visit = scene.attempt('visit', () => visitor.call('SET', VISITS, scene.unique()))
        await Promise.all([...calls, visit])
        await nextWave(scene)
      }
    },
    async finish() {
      const redis = scene.redis(0)
      const receipts = [...transfers.keys()].map(({ receipt }) => receipt)
      const [values] = await scene.persist(() => redis.multi([['MGET', ...accounts, ...receipts]]))
      const found = new Map([...accounts, ...receipts].map((key, i) => [key, (values as [])[i]]))
      const expected = new Map(accounts.map((account) => [account, OPENING_BALANCE]))
      for (const [{ from, to, amount, receipt }, outcome] of transfers) {
        const isPaid = found.get(receipt) === 'paid'
        if (outcome === 'ok' && !isPaid) scene.wrong('acknowledged-write-lost', receipt)
        if (outcome === 'fail' && isPaid) scene.wrong('not-applied', receipt)
        if (!isPaid) continue
        expected.set(from, expected.get(from)! - amount)
        expected.set(to, expected.get(to)! + amount)
      }
      for (const [account, balance] of expected) {
        if (Number(found.get(account)) === balance) continue
        scene.wrong('serializable', `${account} has ${found.get(account)}, not ${balance}`)
      }
    },
  }
}
