const { execFile } = require('node:child_process')
const { randomUUID } = require('node:crypto')
const { join } = require('node:path')
const { promisify } = require('node:util')
const { patiently } = require('../../common/patiently')
const { celeryVersion, PYTHON } = require('../queues/celery')

const PROGRAM = ['-W', 'ignore', join(__dirname, 'celery_worker.py')]
const QUEUE = 'celery'
const PUSHED_TOGETHER = 500

const bodyOf = (message) => JSON.parse(Buffer.from(message.body, 'base64'))
const numberIn = (message) => bodyOf(message)[0][0]

/** @returns a message like `model`, with an argument and ids of its own */
function messageLike(model, number) {
  const id = randomUUID()
  const [, ...rest] = bodyOf(model)
  return JSON.stringify({
    ...model,
    body: Buffer.from(JSON.stringify([[number], ...rest])).toString('base64'),
    headers: { ...model.headers, id, root_id: id, argsrepr: `(${number},)` },
    properties: { ...model.properties, correlation_id: id, delivery_tag: randomUUID() },
  })
}

/** Celery has no call for many tasks. It sends one, and the queue is filled with copies of that. */
module.exports = {
  name: 'Celery',
  needs: 'CASSIO_TEST_PYTHON names no Python that has celery and redis',
  workers: 12,
  concurrency: 1,
  lists: [QUEUE],
  version: celeryVersion,
  numberOf: (text) => numberIn(JSON.parse(text)),

  /** Tasks that were fetched and not acknowledged return to the queue after a timeout. */
  async reserved(client) {
    return (await client.hvals('unacked')).map((text) => numberIn(JSON.parse(text)[0]))
  },

  async fill({ address, client, jobs }) {
    const env = { ...process.env, BACKLOG_ADDRESS: address }
    await promisify(execFile)(PYTHON, [...PROGRAM, 'send'], { env })
    const model = JSON.parse(await client.lindex(QUEUE, 0))
    for (let from = 1; from < jobs; from += PUSHED_TOGETHER) {
      const length = Math.min(PUSHED_TOGETHER, jobs - from)
      const messages = Array.from({ length }, (_, i) => messageLike(model, from + i))
      await patiently(() => client.lpush(QUEUE, messages))
    }
  },

  worker: ({ concurrency, index }) => [
    ...[PYTHON, ...PROGRAM, '--quiet', 'worker', `--hostname=worker-${index}@localhost`],
    ...(concurrency === 1 ? ['--pool=solo'] : ['--pool=prefork', `--concurrency=${concurrency}`]),
    ...['--loglevel=WARNING', '--without-gossip', '--without-mingle', '--without-heartbeat'],
  ],
}
