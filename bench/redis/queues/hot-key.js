/** Transactions that all raise one number, and write a key of their own. */
const { performance } = require('node:perf_hooks')

const TIMEOUT_MS = 15_000
/** In all: a client takes 256 calls on one connection. */
const CALLERS = 200

/** Clients stay for all rounds, as in a program that runs for long. */
async function connectClients(CassioClient, { contactPoints, count }) {
  const clients = Array.from({ length: count }, () => new CassioClient({ contactPoints }))
  await Promise.all(clients.map((client) => client.connect()))
  return clients
}

/**
 * Each caller begins its next transaction when the last has ended, until the time is up.
 * @throws Error when the number is not what was done
 */
async function runTransactions({ clients, ms }) {
  const failures = []
  await clients[0].set('hot', 0)
  let done = 0
  const startedMs = performance.now()
  const caller = async (_, number) => {
    const client = clients[number % clients.length]
    for (let i = 0; performance.now() < startedMs + ms; i += 1) {
      const raise = async (tx) => {
        tx.set('hot', (await tx.get('hot')) + 1)
        tx.set(`own/${number}/${i % 100}`, i)
      }
      await client.transaction(raise, { timeoutMs: TIMEOUT_MS }).then(
        () => {
          done += 1
        },
        (error) => failures.push(error),
      )
    }
  }
  await Promise.all(Array.from({ length: CALLERS }, caller))
  const elapsedMs = performance.now() - startedMs
  const number = await clients[0].get('hot')
  // What has failed may have taken place.
  if (number < done || number > done + failures.length) {
    throw new Error(`${done} transactions have succeeded, but the number is ${number}`)
  }
  return { done, ms: elapsedMs, failures: failures.map(({ message }) => message) }
}

module.exports = { connectClients, runTransactions }
