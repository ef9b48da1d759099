import { Queue } from 'bullmq'
import { connect, QUEUE } from './connection.js'

const connection = connect()
const queue = new Queue(QUEUE, {
  connection,
  // Old events and finished jobs are removed, so the queue's disk space stays bounded.
  streams: { events: { maxLen: 1_000 } },
  defaultJobOptions: { attempts: 3, removeOnComplete: 100, removeOnFail: 100 },
})

for (const text of process.argv.slice(2)) {
  const job = await queue.add('count', { text })
  console.log(`added job ${job.id}`)
}

await queue.close()
connection.disconnect()
