import { cp, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { deepTest } from '../tiers'
import { isRunning, pidsIn, placeForCluster } from './local-clusters'
import { cassio } from './processes'
import { Cleanup } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

describe('processes: the data of a local cluster', () => {
  test('too little memory, then no data in any folder: the start warns, then refuses', async () => {
    const { data, base } = await placeForCluster(cleanup)
    const flags = ['--detach', '--data', data, '--nodes', '1', '--base-port', String(base)]
    const stop = () => cassio(['cluster', 'stop', '--data', data], cleanup)
    const start = (environment = {}) =>
      cassio(['cluster', 'start', ...flags], cleanup, { environment })
    const small = await start({ CASSIO_NODES_ON_MACHINE: '1024' })
    expect(small.stderr).toMatch(/warning: .* each of 1024 nodes, but a node needs .*is ready/s)
    expect((await stop()).code).toBe(0)

    await rm(join(data, String(base)), { recursive: true })
    const refused = await start()
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('nodes is gone') })
    await rm(/for a new, empty cluster, delete '?(.*cluster\.json)/.exec(refused.stderr)![1]!)
    expect(await start()).toMatchObject({ code: 0, stderr: expect.not.stringContaining('warning') })
    expect((await stop()).code).toBe(0)
  })

  deepTest(
    'other ports, no record, a copy, a lost node: the data is found, and nothing else is touched',
    async () => {
      const { data, base, flags } = await placeForCluster(cleanup)
      const run = (...args: string[]) => cassio(args, cleanup)
      const start = (...more: string[]) => {
        return run('cluster', 'start', '--detach', '--data', data, ...more)
      }
      const contact = ['--contact', `127.0.0.1:${base}`]
      const record = join(data, 'cluster.json')
      expect((await start(...flags)).code).toBe(0)
      expect((await run('set', 'ryan', 'jiang', '--consistency', 'ALL', ...contact)).code).toBe(0)

      // What is said of processes in a copy is said of the original's.
      const copy = `${data} copied`
      await cp(data, copy, { recursive: true })
      const pids = await pidsIn(data)
      const stopped = await run('cluster', 'stop', '--data', copy, '--json')
      expect(stopped).toMatchObject({ code: 0, stdout: expect.stringContaining('"stopped":0') })
      expect(pids.filter(isRunning)).toEqual(pids)
      expect((await run('cluster', 'stop', '--data', data)).code).toBe(0)

      const before = await readFile(record, 'utf8')
      const elsewhere = await start('--base-port', String(base + 1))
      expect(elsewhere.code).toBe(2)
      expect(elsewhere.stderr).toContain(`ports ${base} to ${base + 2}`)
      expect(await readFile(record, 'utf8')).toBe(before)

      await rm(record)
      await rm(join(data, String(base + 1)), { recursive: true })
      const lame = await start()
      expect(lame.code).toBe(1)
      expect(lame.stderr).toContain(`the node on port ${base + 1} is gone`)
      expect(lame.stderr).toContain(`cassio cluster start --detach --data ${data}`)
      expect(await run('get', 'ryan', ...contact)).toMatchObject({ code: 0, stdout: '"jiang"\n' })

      // The directory is put back, and the same command brings the node back.
      const node = String(base + 1)
      await cp(join(copy, node), join(data, node), { recursive: true })
      expect((await start()).code).toBe(0)
      const all = await run('get', 'ryan', '--consistency', 'ALL', ...contact)
      expect(all).toMatchObject({ code: 0, stdout: '"jiang"\n' })
      expect((await run('cluster', 'stop', '--data', data)).code).toBe(0)
    },
  )
})
