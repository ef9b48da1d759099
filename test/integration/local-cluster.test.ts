import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { byTier, deepOnly, deepTest } from '../tiers'
import { isRunning, pidsIn, placeForCluster } from './local-clusters'
import { Cluster, cassio, startCassio } from './processes'
import { Cleanup, freePorts, isFree, LOCAL_HOST, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const LINES = 'set ryan jiang\nget ryan\ndel ryan\nget ryan\n'

const portsFree = (base: number) => Promise.all([0, 1, 2].map((i) => isFree(base + i)))

describe('processes: the cluster of the command', () => {
  deepTest(
    'cluster start --shell: lines from a pipe: exactly their answers, nothing left running',
    async () => {
      const { data, base, flags } = await placeForCluster(cleanup)
      // The settings of another cluster's node. This cluster must ignore their addresses and data.
      const settings = join(await cleanup.directory(), 'node.yaml')
      await writeFile(
        settings,
        'listen: 0.0.0.0:9000\nadvertise: 10.0.0.1:9000\nrf: 2\ndata: /no\n',
      )
      const args = ['cluster', 'start', '--nodes', '3', ...flags, '--config', settings, '--shell']
      const started = startCassio(args, cleanup, { input: LINES })
      const pids = await until('nodes run', async () => {
        const found = await pidsIn(data)
        return (found.length === 3 || started.exit !== undefined) && found
      })
      const { code, stdout, stderr } = await started.exited
      expect(stdout).toBe('OK\n"jiang"\nOK\n(not found)\n')
      expect(code).toBe(0)
      expect(stderr).toContain('stopped 3 nodes')
      expect(pids.filter(isRunning)).toEqual([])
      expect(await pidsIn(data)).toEqual([])
      expect(await portsFree(base)).toEqual([true, true, true])
      const state = JSON.parse(await readFile(join(data, 'cluster.json'), 'utf8')) as object
      expect(state).toMatchObject({ replicationFactor: 2 })

      // The same directory again, without saying what it holds.
      const again = await cassio(['cluster', 'start', '--data', data, '--shell'], cleanup, {
        input: 'get ryan\nset kept yes\nnonsense\nget kept\n',
      })
      expect(again).toEqual({
        code: 2,
        signal: null,
        stdout: '(not found)\nOK\n"yes"\n',
        stderr: expect.stringContaining('nonsense'),
      })
      expect(await portsFree(base)).toEqual([true, true, true])
      // Nodes that know their cluster from disk: ready still means that it can be asked at once.
      for (let turn = 0; turn < byTier(1, 3); turn += 1) {
        const input = 'get kept\n'
        const more = await cassio(['cluster', 'start', '--data', data, '--shell'], cleanup, {
          input,
        })
        expect(more).toMatchObject({ code: 0, stdout: '"yes"\n' })
      }
    },
  )

  test('cluster start --detach, status, verbs, stop: exit codes and JSON', async () => {
    const { data, base, flags } = await placeForCluster(cleanup)
    const contact = ['--contact', `${LOCAL_HOST}:${base}`]
    const run = (...args: string[]) => cassio(args, cleanup)
    const json = (stdout: string) => {
      expect(stdout.endsWith('\n')).toBe(true)
      return stdout
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line) as unknown)
    }
    const addresses = [0, 1, 2].map((i) => `${LOCAL_HOST}:${base + i}`)
    const started = await run('cluster', 'start', ...flags, '--detach', '--json')
    expect(started.code).toBe(0)
    expect(json(started.stdout)).toEqual([
      expect.objectContaining({ directory: data, addresses, started: 3, epoch: 1 }),
    ])
    const pids = await pidsIn(data)
    expect(pids.filter(isRunning)).toHaveLength(3)
    // Started again, it has nothing to do.
    const twice = await run('cluster', 'start', '--data', data, '--detach', '--json')
    expect(json(twice.stdout)).toMatchObject([{ started: 0 }])
    expect(await pidsIn(data)).toEqual(pids)

    const status = await run('cluster', 'status', '--data', data, '--json')
    expect(status.code).toBe(0)
    expect(json(status.stdout)).toMatchObject([
      {
        nodes: addresses.map((address, i) => ({ address, pid: pids[i], running: true })),
        status: { epoch: 1, replicationFactor: 3, missing: [] },
      },
    ])

    expect(await run('set', 'ryan', 'jiang', ...contact)).toMatchObject({ code: 0, stdout: 'OK\n' })
    const set = await run('set', 'ryan', 'jiang', '--json', '--consistency', 'ALL', ...contact)
    expect(set.code).toBe(0)
    expect(json(set.stdout)).toMatchObject([
      { key: 'ryan', acknowledged: 3, required: 3, superseded: false },
    ])
    expect(await run('get', 'ryan', ...contact)).toMatchObject({ code: 0, stdout: '"jiang"\n' })
    const get = await run('get', 'ryan', '--json', ...contact)
    expect(json(get.stdout)).toMatchObject([{ key: 'ryan', found: true, value: 'jiang' }])
    const missing = await run('get', 'nobody', ...contact)
    expect(missing).toMatchObject({ code: 1, stdout: '(not found)\n', stderr: '' })
    const none = await run('get', 'nobody', '--json', ...contact)
    expect(none.code).toBe(1)
    expect(json(none.stdout)).toEqual([{ key: 'nobody', found: false }])
    expect(await run('exists', 'nobody', ...contact)).toMatchObject({ code: 1, stdout: 'false\n' })
    expect(await run('del', 'ryan', ...contact)).toMatchObject({ code: 0, stdout: 'OK\n' })
    expect((await run('get', 'ryan', ...contact)).code).toBe(1)

    for (const wrong of [
      ...deepOnly<string[]>(
        ['get', 'ryan', '--consistency', 'SOME', ...contact],
        ['get', 'ryan', '--contact', 'no address'],
      ),
      ['set', 'ryan', ...contact],
      ['get', 'ryan', '--contact', `${LOCAL_HOST}:1`, '--timeout-ms', '300'],
    ]) {
      const plain = await run(...wrong)
      expect([plain.code, plain.stdout]).toEqual([2, ''])
      expect(plain.stderr).toMatch(/CASSIO_[A-Z]+/)
      const { code, stdout, stderr } = await run(...wrong, '--json')
      expect([code, stdout]).toEqual([2, ''])
      expect(json(stderr)).toMatchObject([{ error: { code: expect.stringMatching(/^CASSIO_/) } }])
    }

    // One dies: the answer is no, and says who.
    process.kill(pids[1]!, 'SIGKILL')
    const died = await until('the dead node shows', async () => {
      const found = await run('cluster', 'status', '--data', data, '--json')
      return found.code === 1 && found
    })
    expect(json(died.stdout)).toMatchObject([
      { nodes: [{ running: true }, { running: false, pid: pids[1] }, { running: true }] },
    ])
    const back = await run('cluster', 'start', '--data', data, '--detach', '--json')
    expect(json(back.stdout)).toMatchObject([{ started: 1 }])

    const all = await pidsIn(data)
    const stopped = await run('cluster', 'stop', '--data', data, '--json')
    expect(stopped.code).toBe(0)
    expect(json(stopped.stdout)).toEqual([{ directory: data, stopped: 3 }])
    expect(all.filter(isRunning)).toEqual([])
    expect((await run('cluster', 'status', '--data', data)).code).toBe(1)
    const idle = await run('cluster', 'stop', '--data', data, '--json')
    expect([idle.code, ...json(idle.stdout)]).toEqual([0, { directory: data, stopped: 0 }])
  })

  test.each(['SIGINT', ...deepOnly('SIGTERM')] as const)(
    'cluster start in the foreground: %s: all stop cleanly',
    async (signal) => {
      const { data, base, flags } = await placeForCluster(cleanup)
      const started = startCassio(['cluster', 'start', '--nodes', '3', ...flags], cleanup)
      await until('it runs', () => started.stderr.includes('press Ctrl-C to stop it'))
      const pids = await pidsIn(data)
      expect(pids.filter(isRunning)).toHaveLength(3)
      started.signal(signal)
      const { code, stdout, stderr } = await started.exited
      expect([code, stdout]).toEqual([0, ''])
      expect(stderr).toContain('stopped 3 nodes')
      expect(stderr).not.toContain('killing')
      expect(pids.filter(isRunning)).toEqual([])
      expect(await portsFree(base)).toEqual([true, true, true])
      for (const i of [0, 1, 2]) {
        const log = await readFile(join(data, String(base + i), 'node.log'), 'utf8')
        expect(log).toContain('"event":"stopped"')
        expect(log).not.toContain('"level":"error"')
      }
    },
  )

  test('cluster start: its own process is killed: no node outlives it', async () => {
    const { data, base, flags } = await placeForCluster(cleanup)
    const started = startCassio(['cluster', 'start', '--nodes', '3', ...flags], cleanup)
    await until('it runs', () => started.stderr.includes('press Ctrl-C to stop it'))
    const pids = await pidsIn(data)
    await started.kill()
    await until('the nodes have ended', () => pids.filter(isRunning).length === 0)
    expect(await portsFree(base)).toEqual([true, true, true])
  })

  test('cluster start again: another secret is refused, and an old shell leaves the new nodes running', async () => {
    const { data, flags } = await placeForCluster(cleanup)
    const run = (...args: string[]) => cassio(['cluster', ...args, '--data', data], cleanup)
    let endInput = (_: string) => {}
    const input = new Promise<string>((resolve) => {
      endInput = resolve
    })
    const args = ['cluster', 'start', '--nodes', '1', ...flags, '--shell']
    const shell = startCassio(args, cleanup, { input })
    await until('it runs', () => shell.stderr.includes('its console'))
    const secret = join(await cleanup.directory(), 'secret')
    await writeFile(secret, 's'.repeat(32), { mode: 0o600 })
    const again = ['start', '--detach', '--secret-file', secret]
    expect(await run(...again)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('stop them with: cassio cluster stop'),
    })
    await run('stop')
    await until('the shell has noticed', () => shell.stderr.includes('was stopped'))
    expect((await run(...again)).code).toBe(0)
    endInput('')
    await shell.exited
    expect((await pidsIn(data)).filter(isRunning)).toHaveLength(1)
  })

  test('node: SIGTERM while it starts: it ends at once', async () => {
    const data = await cleanup.directory()
    // The lock of somebody on another host, who may live: for ten seconds the node looks whether he does.
    await writeFile(join(data, 'LOCK'), '1 - id,elsewhere,host\n')
    await writeFile(join(data, 'owner-id'), '0000000000000001')
    const address = `${LOCAL_HOST}:${await freePorts(1)}`
    const args = ['node', '--listen', address, '--members', address, '--rf', '1', '--data', data]
    const node = startCassio(args, cleanup)
    await until('it asks for the lock', async () => {
      const names = await readdir(data)
      return names.some((name) => name.startsWith('LOCK.'))
    })
    node.signal('SIGTERM')
    expect(await node.exited).toMatchObject({ code: 0, stdout: '' })
  })

  deepTest(
    'node: SIGTERM under load: exit code 0, the next start finds no torn bytes (RF=3)',
    async () => {
      const cluster = await Cluster.start(cleanup)
      const client = await cluster.client()
      const acknowledged: string[] = []
      let isOver = false
      const workers = Array.from({ length: 16 }, async (_, worker) => {
        for (let i = 0; !isOver; i += 1) {
          const key = `${worker}-${i}`
          await client.set(key, key)
          acknowledged.push(key)
        }
      })
      await until('some writes', () => acknowledged.length > 500)
      const [node] = cluster.nodes
      const { code, signal } = await node!.stop()
      expect([code, signal]).toEqual([0, null])
      const atStop = acknowledged.length
      await until('writes without it', () => acknowledged.length > atStop + 200)
      isOver = true
      await Promise.all(workers)

      node!.start()
      await node!.untilSaid('listening')
      const replay = node!.log.find(({ event }) => event === 'store opened')
      expect(replay).toMatchObject({ tornBytes: 0 })
      expect(node!.log.map(({ event }) => event)).not.toContain(
        'an unfinished write was cut off the end of the log',
      )
      await cluster.untilWhole()
      expect(await client.getMany(acknowledged, { consistency: 'ALL' })).toEqual(acknowledged)
    },
  )
})
