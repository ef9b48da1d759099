import type { SimulatedCluster } from '@cassiopeia/server'
import { errorText, RespClient } from '../../../../../redis/test/resp-client'
import type { Task } from '../../../../src/replication/paxos/operations/advance'
import { ImmediateChanges } from '../../../../src/replication/paxos/proposer/immediate-changes'
import { withCluster } from '../../../node/support'
import type { Internal } from '../../transactions/internals'

/** Runs a test on a node whose counter `n` is 1, and checks that it has used the shortcut. */
async function withCounter(body: (cluster: SimulatedCluster, redis: RespClient) => Promise<void>) {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    await cluster.run(redis.ask('INCR', 'n'))
    const runs = jest.spyOn(ImmediateChanges.prototype, 'run')
    await body(cluster, redis)
    expect(runs.mock.results[0]!.value).toBeInstanceOf(Promise)
  })
}

afterEach(() => jest.restoreAllMocks())

test('immediate changes: a power cut right after the answer: the change is kept', async () => {
  await withCounter(async (cluster, redis) => {
    cluster.machine(0).disk.faults.slowFactor = 50
    expect(await cluster.run(redis.ask('INCR', 'n'))).toBe(2)
    cluster.powerCut(0)
    cluster.machine(0).disk.faults.clear()
    await cluster.run(cluster.restart(0))
    expect(await cluster.run((await RespClient.dial(cluster)).ask('GET', 'n'))).toBe('2')
  })
})

test('immediate changes: others arrive while the store writes: each gets its own number', async () => {
  await withCounter(async (cluster, redis) => {
    const clients = [redis, await RespClient.dial(cluster), await RespClient.dial(cluster)]
    const numbers: unknown[] = []
    const count = async (client: RespClient) => {
      for (let i = 0; i < 10; i += 1) numbers.push(await client.ask('INCR', 'n'))
    }
    await cluster.run(Promise.all(clients.map(count)))
    expect(new Set(numbers)).toEqual(new Set(Array.from({ length: 30 }, (_, i) => i + 2)))
  })
})

test('immediate changes: the disk stalls: a timeout with an unknown outcome, applied once', async () => {
  await withCounter(async (cluster, redis) => {
    // `slowFactor` multiplies a random latency, which may still end before the deadline.
    const disk: Internal = cluster.machine(0).ports.disk
    const stall = jest.spyOn(disk, 'latencyMs').mockReturnValue(60_000)
    const answer = await cluster.run(redis.ask('INCR', 'n'))
    stall.mockRestore()
    await cluster.advance(60_000)
    expect(errorText(answer)).toMatch(/^ERR CASSIO_TIMEOUT .*may have been applied$/)
    expect(await cluster.run(redis.ask('INCR', 'n'))).toBe(3)
  })
})

test('immediate changes: the write finds the disk full: the answer says whether it counts', async () => {
  await withCounter(async (cluster, redis) => {
    const { disk } = cluster.machine(0)
    disk.faults.quotaBytes = disk.usedBytes
    const answer = await cluster.run(redis.ask('APPEND', 'n', '0'.repeat(1_000_000)))
    disk.faults.clear()
    const length = await cluster.run(redis.ask('STRLEN', 'n'))
    if (answer instanceof Error) expect(answer.message).toMatch(/^ERR CASSIO_DISK_FULL/)
    expect(length).toBe(answer instanceof Error ? 1 : 1_000_001)
  })
})

test('immediate changes: each follows a plain write: their results do not pile up', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const redis = await RespClient.dial(cluster)
    const tasks: Task[] = []
    const { run } = ImmediateChanges.prototype
    jest.spyOn(ImmediateChanges.prototype, 'run').mockImplementation(function (
      this: ImmediateChanges,
      ...[key, partition, hash, operation, deadlineMs]
    ) {
      function noteTask(this: Task, ...args: Parameters<Task['run']>) {
        tasks.push(this)
        return operation(...args)
      }
      return run.call(this, key, partition, hash, noteTask, deadlineMs)
    })
    for (const value of [10, 20, 30]) {
      await cluster.run(redis.ask('SET', 'n', value))
      expect(await cluster.run(redis.ask('INCR', 'n'))).toBe(value + 1)
    }
    expect(tasks.map(({ results }) => results?.size ?? 0)).toEqual([0, 0, 0])
  })
})
