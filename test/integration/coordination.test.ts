import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { deepTest } from '../tiers'
import { CASSIO, Cluster, cassio } from './processes'
import { Cleanup, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

describe('processes: coordination by the command', () => {
  deepTest('incr, conditions, lock, once, workers: as docs/guides/locks.md says', async () => {
    const cluster = await Cluster.start(cleanup)
    const directory = await cleanup.directory()
    const contact = ['--contact', cluster.addresses.join()]
    const run = async (...words: string[]) => {
      const { code, stdout, stderr } = await cassio([...words, ...contact], cleanup)
      return [code, stdout, stderr]
    }
    const file = join(directory, 'log')
    const lines = async () => (await readFile(file, 'utf8')).trim().split('\n')

    expect(await run('incr', 'n', '5')).toEqual([0, '5\n', ''])
    expect(await run('set', 'k', 'a', '--if-absent')).toEqual([0, 'OK\n', ''])
    expect(await run('set', 'k', 'b', '--if-absent')).toEqual([
      1,
      expect.stringMatching(/^\(not done: its stamp is /),
      '',
    ])

    const work = `echo begin >> ${file}; sleep 0.1; echo end $CASSIO_FENCE >> ${file}`
    const all = await Promise.all([1, 2, 3].map(() => run('lock', 'lock', work)))
    expect(all).toEqual(new Array(3).fill([0, '', '']))
    const found = await lines()
    expect(found.map((line) => line.split(' ')[0])).toEqual(
      new Array(3).fill(['begin', 'end']).flat(),
    )
    const fences = found.filter((_, i) => i % 2 === 1).map((line) => BigInt(line.split(' ')[1]!))
    expect(fences[0]! < fences[1]! && fences[1]! < fences[2]!).toBe(true)

    expect(await run('once', 'job', 'exit 3')).toEqual([1, '', ''])
    expect(await run('once', 'job', 'echo done')).toEqual([0, 'done\n', ''])
    expect(await run('once', 'job', 'echo done')).toEqual([0, '(done before)\n', ''])

    const worker = run('workers', 'group', 'exec sleep 60', '--name', 'one')
    await until('the worker is there', async () => (await run('workers', 'group'))[1] === 'one\n')
    expect(await run('workers', 'group', '--drain')).toEqual([
      0,
      '1 ended\n',
      'one has ended, 0 to go\n',
    ])
    expect(await worker).toEqual([0, '', ''])
  })
})

describe('processes: signals to a verb', () => {
  async function startVerbs() {
    const cluster = await Cluster.start(cleanup)
    const contact = ['--contact', cluster.addresses.join(), '--timeout-ms', '30000']
    return (...words: string[]) => {
      const child = spawn(process.execPath, [CASSIO, ...words, ...contact])
      cleanup.add(() => void child.kill('SIGKILL'))
      return { child, exited: once(child, 'exit') }
    }
  }

  deepTest('lock outlives SIGHUP, and passes SIGQUIT on to its program', async () => {
    const start = await startVerbs()
    const { child, exited } = start('lock', 'k', "trap 'exit 0' QUIT; echo held; read line")
    await once(child.stdout, 'data')
    child.kill('SIGHUP')
    child.kill('SIGQUIT')
    expect(await exited).toEqual([0, null])
  })

  deepTest('SIGTERM ends a verb whose reader has stopped reading', async () => {
    const start = await startVerbs()
    const setting = start('set', 'k', '--file', '-')
    setting.child.stdin.end(Buffer.alloc(900_000))
    await setting.exited
    const { child, exited } = start('get', 'k')
    child.stdout.on('readable', () => {})
    await once(child.stdout, 'readable')
    child.kill('SIGTERM')
    expect(await exited).toEqual([143, null])
    child.stdout.destroy()
  })
})

describe('processes: the surroundings of a verb', () => {
  deepTest('set refuses a directory as standard input', async () => {
    const directory = await open(__dirname)
    cleanup.add(() => directory.close())
    const cluster = await Cluster.start(cleanup)
    const words = [CASSIO, 'set', 'k', '--file', '-', '--contact', cluster.addresses.join()]
    const { status, stderr } = spawnSync(process.execPath, words, { stdio: [directory.fd] })
    expect([status, String(stderr)]).toEqual([2, expect.stringContaining('EISDIR')])
  })
})
