/** Jobs that BullMQ takes through a queue: added in bulks while a worker does nothing with them. */
const { randomUUID } = require('node:crypto')
const { performance } = require('node:perf_hooks')
const { Queue, Worker } = require('bullmq')

const ADDED_TOGETHER = 50
const CONCURRENCY = 10
/** A slow server is rated by what it has done until then. */
const TIME_MS_MAX = 15_000

const BACKLOG_TOGETHER = 500
const PROGRESS_JOBS = 50_000

function connectionTo(address) {
  const [host, port] = address.split(':')
  return { host, port: Number(port), maxRetriesPerRequest: null }
}

function addJobs(queue, from, length) {
  return queue.addBulk(Array.from({ length }, (_, i) => ({ name: 'job', data: { n: from + i } })))
}

/** @returns the name of a new queue in which `count` jobs wait. */
async function addBacklog(address, count, onProgress) {
  const queue = new Queue(randomUUID(), { connection: connectionTo(address) })
  for (let added = 0; added < count; added += BACKLOG_TOGETHER) {
    if (added > 0 && added % PROGRESS_JOBS === 0) onProgress(added)
    await addJobs(queue, added, Math.min(BACKLOG_TOGETHER, count - added))
  }
  const waiting = await queue.getWaitingCount()
  await queue.close()
  if (waiting !== count) throw new Error(`${count} jobs were added, but ${waiting} wait`)
  onProgress(count)
  return queue.name
}

/**
 * Adds `count` jobs, and ends when a worker has done as many.
 * @returns the jobs that were done, the milliseconds that they took, and errors of the worker
 */
async function runJobs({ address, count, name = randomUUID() }) {
  const connection = connectionTo(address)
  const queue = new Queue(name, { connection })
  await queue.waitUntilReady()

  let done = 0
  let end
  const ended = new Promise((resolve) => {
    end = resolve
  })
  const failures = []
  const startedMs = performance.now()
  const untilMs = startedMs + TIME_MS_MAX
  const timer = setTimeout(end, TIME_MS_MAX)
  const work = async () => {
    done += 1
    if (done !== count) return
    // The backlog must not shrink while the last jobs are added.
    void worker.pause(true)
    end()
  }
  const worker = new Worker(name, work, { connection, concurrency: CONCURRENCY })
  worker.on('error', (error) => failures.push(error.message))
  for (let i = 0; i < count && performance.now() < untilMs; i += ADDED_TOGETHER) {
    await addJobs(queue, i, Math.min(ADDED_TOGETHER, count - i))
  }
  await ended
  const result = { done, ms: performance.now() - startedMs, failures }
  clearTimeout(timer)
  await worker.close(true)
  await queue.close()
  return result
}

module.exports = { addBacklog, connectionTo, runJobs }
