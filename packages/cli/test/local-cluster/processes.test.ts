import { type ChildProcess, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { askToStop, isRunning, killProcess, startIdentified } from '@cassiopeia/env'
import { IS_WINDOWS, testIf, testOnUnix } from '../../../../test/needs'
import { newStopPipe } from '../../../env/src/node/process/stop-pipe'
import { logTail } from '../../src/local-cluster/launcher'
import { readState, writeState } from '../../src/local-cluster/state-file'
import { isNodeRunning, stopCluster, stopProcesses } from '../../src/local-cluster/stop-processes'

const STOP_PIPE = join(__dirname, '../../../env/dist/node/process/stop-pipe.js')
/** What a node does when it is asked to stop. */
const OBEYS = `
  const stop = () => process.exit(7)
  process.on('SIGTERM', stop)
  require(${JSON.stringify(STOP_PIPE)}).onStopRequest(stop)`

const children: ChildProcess[] = []

/** A process that runs `code`, then says that it does, then waits. */
async function start(code = OBEYS) {
  const program = `${code}; setInterval(() => {}, 1000); process.stdout.write('up')`
  const { child, identity } = await startIdentified(process.execPath, ['-e', program], {})
  children.push(child)
  const exited = once(child, 'exit')
  await once(child.stdout!, 'data')
  return { child, identity, exited }
}

afterEach(() => {
  for (const child of children.splice(0)) child.kill('SIGKILL')
})

describe('processes: identity', () => {
  test('a process that has ended: does not run', async () => {
    const { child, identity, exited } = await start()
    expect(isRunning(identity)).toBe(true)
    child.kill('SIGKILL')
    await exited
    expect(isRunning(identity)).toBe(false)
  })

  test('only the pid is known: that is enough, except on Windows', () => {
    expect(isRunning({ pid: process.pid, startedAs: null })).toBe(!IS_WINDOWS)
  })

  const hasPs = !IS_WINDOWS && spawnSync('ps', ['-p', String(process.pid)]).status === 0
  testIf(hasPs, 'ps')(
    'on macOS, the time zone changes: a process is still recognized',
    async () => {
      const { platform, env } = process
      Object.defineProperty(process, 'platform', { value: 'darwin' })
      try {
        process.env = { ...env, TZ: 'CET-1' }
        const { identity } = await start()
        const options = { encoding: 'utf8', env: process.env } as const
        const local = spawnSync('ps', ['-o', 'lstart=', '-p', String(identity.pid)], options).stdout
        // Earlier releases have stored this form.
        expect(isRunning({ ...identity, startedAs: local.trim() })).toBe(true)
        process.env.TZ = 'EST5'
        expect(isRunning(identity)).toBe(true)
        expect(isRunning({ ...identity, startedAs: 'UTC Thu Jan  1 00:00:00 1970' })).toBe(false)
      } finally {
        process.env = env
        Object.defineProperty(process, 'platform', { value: platform })
      }
    },
  )
})

describe('processes: stopping', () => {
  test('processes that exit by themselves: are not killed', async () => {
    const started = await Promise.all([start(), start()])
    const identities = started.map(({ identity }) => identity)
    const warn = jest.fn()
    expect(await stopProcesses(identities, warn)).toEqual([])
    expect(identities.some(isRunning)).toBe(false)
    for (const { exited } of started) expect(await exited).toEqual([7, null])
    expect(warn).not.toHaveBeenCalled()
  })

  test('a process that does not exit: is killed after the grace period, with a warning', async () => {
    const { identity } = await start("process.on('SIGTERM', () => {})")
    const warn = jest.fn()
    expect(await stopProcesses([identity], warn, 1)).toEqual([])
    expect(isRunning(identity)).toBe(false)
    expect(warn).toHaveBeenCalledWith([identity])
  })

  testOnUnix('ps')('ps cannot be run: the pid is not signalled, and not forgotten', async () => {
    const { identity } = await start()
    const stranger = { pid: identity.pid, startedAs: 'UTC Thu Jan  1 00:00:00 1970' }
    const { env, platform } = process
    const kill = jest.spyOn(process, 'kill')
    try {
      Object.defineProperty(process, 'platform', { value: 'darwin' })
      process.env = { ...env, PATH: __dirname }
      killProcess(stranger)
      expect([askToStop(stranger), isRunning(stranger)]).toEqual([false, true])
      expect(kill.mock.calls.filter(([, signal]) => signal !== 0)).toEqual([])
    } finally {
      kill.mockRestore()
      process.env = env
      Object.defineProperty(process, 'platform', { value: platform })
    }
  })

  test('a reused pid: is left alone', async () => {
    const { identity } = await start()
    const startedAs = IS_WINDOWS ? newStopPipe() : 'another boot:1'
    expect(await stopProcesses([{ pid: identity.pid, startedAs }], jest.fn())).toEqual([])
    expect(isRunning(identity)).toBe(true)
  })

  test('a cluster: its processes end, and its state file no longer lists them', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-stop-'))
    const { identity: process } = await start()
    const nodes = [
      { port: 9000, process },
      { port: 9001, process: null },
    ]
    writeState(directory, { version: 1, replicationFactor: 2, secretFile: null, nodes })
    expect(nodes.map(isNodeRunning)).toEqual([true, false])
    expect(await stopCluster(directory, jest.fn(), [process])).toBe(1)
    expect(readState(directory)?.nodes).toEqual(nodes.map(({ port }) => ({ port, process: null })))
    expect(await stopCluster(directory, jest.fn())).toBe(0)
    rmSync(directory, { recursive: true })
  })

  test('a node that is started while the cluster stops: stays in the state file', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-stop-'))
    const [old, fresh] = await Promise.all([start(), start()])
    const state = { version: 1, replicationFactor: 1, secretFile: null } as const
    writeState(directory, { ...state, nodes: [{ port: 9000, process: old.identity }] })
    const stopping = stopCluster(directory, jest.fn())
    const nodes = [{ port: 9000, process: fresh.identity }]
    writeState(directory, { ...state, nodes })
    expect(await stopping).toBe(1)
    expect(readState(directory)?.nodes).toEqual(nodes)
    rmSync(directory, { recursive: true })
  })
})

describe('processes: the end of a log', () => {
  test('long, short, missing: the last lines, or none', () => {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-log-'))
    const path = join(directory, 'node.log')
    expect(logTail(path, 3)).toEqual([])
    writeFileSync(path, '')
    expect(logTail(path, 3)).toEqual([])
    writeFileSync(path, 'a\nb\n')
    expect(logTail(path, 3)).toEqual(['a', 'b'])
    // It has been emptied since.
    expect(logTail(path, 1, 1_000_000)).toEqual(['b'])
    writeFileSync(path, Array.from({ length: 10_000 }, (_, i) => `line ${i}\n`).join(''))
    expect(logTail(path, 2)).toEqual(['line 9998', 'line 9999'])
    rmSync(directory, { recursive: true })
  })
})
