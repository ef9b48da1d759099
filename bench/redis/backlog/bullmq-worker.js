/** `bullmq-worker.js CONCURRENCY` appends the number of each job to the ledger, until SIGTERM. */
const { openSync, writeSync } = require('node:fs')
const { Worker } = require('bullmq')
const { connectionTo } = require('../queues/bullmq')

const ledger = openSync(process.env.BACKLOG_LEDGER, 'a')
const worker = new Worker(
  'backlog',
  async ({ data }) => void writeSync(ledger, `${data.number}\n`),
  {
    connection: connectionTo(process.env.BACKLOG_ADDRESS),
    concurrency: Number(process.argv[2]),
  },
)
worker.on('error', (error) => console.error(error.message))
process.once('SIGTERM', () => worker.close().then(() => process.exit()))
