/** Follows docs/operating/cores.md to more cores and back, while a client writes. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { deepTest } from '../tiers'
import { startMachines, until } from './machines'

const onLinux = process.platform === 'linux' ? deepTest : test.skip

onLinux('cores: from 1 to 4 and back: no call fails, and no write is lost', async () => {
  const cluster = await startMachines({ cores: 1 })
  const client = await cluster.client()
  const errors: unknown[] = []
  let [count, isWriting] = [0, true]
  const write = async () => {
    for (; isWriting; count += 1) {
      const calls = [client.set(`key${count}`, count), client.increment('count'), sleep(50)]
      await Promise.all(calls).catch((error) => errors.push(error))
    }
  }
  const restartAll = async (cores: number) => {
    for (const machine of cluster.machines) {
      await machine.restart({ cores })
      await until('it is ready', async () => (await fetch(`http://${machine.address}/ready`)).ok)
    }
  }
  const writing = write()
  try {
    for (const cores of [4, 1]) {
      await restartAll(cores)
      await cluster.untilAlive()
      await cluster.cassio('members', '--add', cluster.addresses.join(), '--yes')
      await cluster.untilShared()
    }
    await restartAll(1)
    isWriting = false
    await writing
    expect(errors).toEqual([])
    expect(await client.get('count')).toBe(count)
    for (let at = 0; at < count; at += 1) expect(await client.get(`key${at}`)).toBe(at)
    for (const machine of cluster.machines) {
      expect([machine.childPids(), existsSync(join(machine.directory, 'lanes'))]).toEqual([
        [],
        false,
      ])
    }
  } finally {
    isWriting = false
    await cluster.stop()
  }
})
