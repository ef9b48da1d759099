const { join } = require('node:path')
const { Queue } = require('bullmq')
const { patiently } = require('../../common/patiently')
const { connectionTo } = require('../queues/bullmq')

const ADDED_TOGETHER = 500

/** BullMQ, filled by `addBulk`. Its ids keep a job from being added twice. */
module.exports = {
  name: 'BullMQ',
  workers: 1,
  concurrency: 128,
  lists: ['bull:backlog:wait', 'bull:backlog:active'],
  version: async () => require('bullmq/package.json').version,
  numberOf: (id) => Number(id.slice('job-'.length)),

  async fill({ address, jobs }) {
    const queue = new Queue('backlog', { connection: connectionTo(address) })
    const job = (number) => ({
      name: 'job',
      data: { number },
      opts: { jobId: `job-${number}`, removeOnComplete: true },
    })
    for (let from = 0; from < jobs; from += ADDED_TOGETHER) {
      const length = Math.min(ADDED_TOGETHER, jobs - from)
      await patiently(() => queue.addBulk(Array.from({ length }, (_, i) => job(from + i))))
    }
    await queue.close()
  },

  worker: ({ concurrency }) => [
    process.execPath,
    join(__dirname, 'bullmq-worker.js'),
    String(concurrency),
  ],
}
