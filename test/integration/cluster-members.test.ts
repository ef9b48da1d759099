import { readdir } from 'node:fs/promises'
import { deepTest } from '../tiers'
import { isRunning, pidsIn, placeForCluster } from './local-clusters'
import { cassio, PARTITION_BITS, startCassio } from './processes'
import { Cleanup, freePorts, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const environment = { CASSIO_PARTITION_BITS: String(PARTITION_BITS) }
const run = (...args: string[]) => cassio(args, cleanup, { environment })
const json = (stdout: string) => JSON.parse(stdout.trim().split('\n').at(-1)!)

describe('processes: members that come and go', () => {
  test('cluster add, remove, start: the data is where the members are', async () => {
    const { data, base, flags } = await placeForCluster(cleanup)
    const place = ['--data', data]
    const addressOf = (port: number) => `127.0.0.1:${port}`
    expect((await run('cluster', 'start', '--detach', ...flags)).code).toBe(0)
    const contact = ['--contact', addressOf(base)]
    const words = Array.from({ length: 200 }, (_, n) => [`key-${n}`, `${n}`]).flat()
    expect((await run('mset', ...words, ...contact)).code).toBe(0)

    const added = await run('cluster', 'add', '--json', ...place)
    expect([added.code, added.stderr]).toEqual([0, expect.stringContaining('share of the data')])
    const [newcomer] = json(added.stdout).added as [string]

    // The founder that everybody was told of goes.
    const removed = await run('cluster', 'remove', String(base), '--json', ...place)
    expect([removed.code, removed.stderr]).toEqual([0, expect.stringContaining('has left')])
    expect(json(removed.stdout)).toMatchObject({
      removed: [addressOf(base)],
      addresses: [addressOf(base + 1), addressOf(base + 2), newcomer],
    })
    expect(await readdir(data)).not.toContain(String(base))
    expect((await pidsIn(data)).filter(isRunning)).toHaveLength(3)

    const refused = await run('cluster', 'remove', String(base + 1), ...place)
    expect([refused.code, refused.stderr]).toEqual([
      2,
      'error CASSIO_REFUSED: RF 3 needs 3 nodes, 2 would be left: add one, or lower --rf\n',
    ])

    expect((await run('cluster', 'stop', ...place)).code).toBe(0)
    const again = await run('cluster', 'start', '--detach', '--json', ...place)
    expect(json(again.stdout)).toMatchObject({ started: 3, absent: [] })
    const status = json((await run('cluster', 'status', '--json', ...place)).stdout)
    expect(status).toMatchObject({ nodes: { length: 3 }, status: { move: null } })
    const all = ['--consistency', 'ALL', '--contact', newcomer]
    const keys = words.filter((_, n) => n % 2 === 0)
    const values = keys.map((_, n) => `"${n}"\n`).join('')
    expect(await run('mget', ...keys, ...all)).toMatchObject({ code: 0, stdout: values })
  })

  test('cluster add, start: a refusal leaves no new node, and none starts without the secret', async () => {
    const { data, flags } = await placeForCluster(cleanup)
    const withSecret = { environment: { ...environment, CASSIO_SECRET: 's'.repeat(32) } }
    const start = ['cluster', 'start', '--detach', '--nodes', '2', ...flags]
    const add = ['cluster', 'add', '--data', data]
    expect((await cassio(start, cleanup, withSecret)).code).toBe(0)
    const pids = await pidsIn(data)
    expect(await cassio([...add, '--rf', '5'], cleanup, withSecret)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('was removed again'),
    })
    process.kill(pids[1]!, 'SIGKILL')
    await until('it has ended', () => !isRunning(pids[1]!))
    const refusal = { code: 2, stderr: expect.stringContaining('set CASSIO_SECRET') }
    expect(await run(...start)).toMatchObject(refusal)
    expect(await run(...add)).toMatchObject(refusal)
    expect(await pidsIn(data)).toEqual(pids)
  })

  test('cluster add, start: settings that are left out are reported', async () => {
    const { data, flags } = await placeForCluster(cleanup)
    const withSecret = { environment: { ...environment, CASSIO_SECRET: 's'.repeat(32) } }
    const start = ['cluster', 'start', '--detach', ...flags]
    const stop = ['cluster', 'stop', '--data', data]
    const first = await cassio([...start, '--nodes', '1', '--sync', 'none'], cleanup, withSecret)
    expect([first.code, first.stderr]).toEqual([0, expect.not.stringContaining('started with')])
    const added = await cassio(['cluster', 'add', '--data', data], cleanup, withSecret)
    expect([added.code, added.stderr]).toEqual([0, expect.stringContaining('started with --sync,')])
    expect((await run(...stop)).code).toBe(0)
    expect((await run(...start)).stderr).toContain('was started with --sync and CASSIO_SECRET,')
    expect((await run(...stop)).code).toBe(0)
  })

  deepTest(
    'node --join, members --add, --drain: it ends by itself, and cannot come back with its data',
    async () => {
      const { data, base, flags } = await placeForCluster(cleanup)
      const contact = ['--contact', `127.0.0.1:${base}`]
      expect((await run('cluster', 'start', '--detach', ...flags)).code).toBe(0)
      const address = `127.0.0.1:${await freePorts(1)}`
      const seeds = `127.0.0.1:1,127.0.0.1:${base}`
      const own = await cleanup.directory()
      const args = ['node', '--listen', address, '--join', seeds, '--data', own]
      const node = startCassio(args, cleanup)
      await until('it has joined', () => node.stdout.includes('"formed"'))

      const listed = await run('members', ...contact)
      expect(listed.stdout).toMatch(new RegExp(`${address} .* joined `))
      expect(listed.stderr).toContain(`cassio members --add ${address}`)
      const asked = await run('members', '--add', address, ...contact)
      expect([asked.code, asked.stderr]).toEqual([2, expect.stringContaining('Add --yes')])
      expect((await run('members', '--add', address, '--yes', ...contact)).code).toBe(0)
      expect((await run('members', '--drain', address, '--yes', ...contact)).code).toBe(0)

      const { code, stdout } = await node.exited
      expect([code, json(stdout)]).toEqual([0, { type: 'left', reason: expect.any(String) }])
      const again = await run(...args)
      expect([again.code, again.stderr]).toEqual([0, expect.stringContaining('empty directory')])
      expect((await run('cluster', 'stop', '--data', data)).code).toBe(0)
    },
  )
})
