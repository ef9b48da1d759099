import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { deepTest } from '../tiers'
import { CASSIO, Child, cassio, startCassio } from './processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from './world'

/** What a supervisor, logrotate and other users of the machine see of a node. */

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const onUnix = process.platform === 'win32' ? test.skip : test

interface Place {
  readonly data: string
  readonly args: readonly string[]
}

async function placeForNode(): Promise<Place> {
  const address = `${LOCAL_HOST}:${await freePorts(1)}`
  const data = join(await cleanup.directory(), 'data')
  return {
    data,
    args: ['node', '--listen', address, '--members', address, '--data', data, '--rf', '1'],
  }
}

const untilFormed = (node: Child) => {
  return until('the node has formed its cluster', () => node.stdout.includes('"formed"'))
}

/** Each file and folder below `directory` that others than its owner may use in any way. */
async function openToOthers(directory: string): Promise<string[]> {
  const names = ['.', ...(await readdir(directory, { recursive: true }))]
  const modes = await Promise.all(
    names.map(async (name) => {
      // A node may remove files of its own meanwhile.
      const stats = await stat(join(directory, name)).catch(() => undefined)
      return [name, (stats?.mode ?? 0) & 0o077] as const
    }),
  )
  return modes.flatMap(([name, mode]) => (mode === 0 ? [] : [`${name} ${mode.toString(8)}`]))
}

describe('processes: a node as a service', () => {
  deepTest(
    'a failed start: exit code 2 if it needs an operator, 3 if a retry may succeed',
    async () => {
      const { data, args } = await placeForNode()
      const exitCode = async (...more: string[]) => {
        const { code, stderr } = await cassio([...args, ...more], cleanup)
        expect(stderr).not.toBe('')
        return code
      }
      const file = join(data, '..', 'file')
      await writeFile(file, '')
      expect(await exitCode('--unknown')).toBe(2)
      expect(await exitCode('--sync', 'never')).toBe(2)
      expect(await exitCode('--log-format', 'xml')).toBe(2)
      expect(await exitCode('--log-file', join(file, 'node.log'))).toBe(2)
      expect(await exitCode('--secret-file', join(data, 'missing'))).toBe(2)
      expect(await exitCode('--data', join(file, 'data'))).toBe(2)

      const node = startCassio(args, cleanup)
      await untilFormed(node)
      // The data is in use; the port would be the next obstacle.
      expect(await exitCode()).toBe(3)
      node.signal('SIGTERM')
      expect((await node.exited).code).toBe(0)

      expect(await exitCode('--partition-bits', '5')).toBe(2)
      const [manifest] = (await readdir(data)).filter((name) => /manifest/i.test(name))
      await writeFile(join(data, manifest!), 'no manifest')
      expect(await exitCode()).toBe(2)
    },
  )

  onUnix('SIGHUP reopens the log file; that and other signals do not end the node', async () => {
    const { data, args } = await placeForNode()
    const log = join(data, '..', 'logs', 'node.log')
    const node = startCassio([...args, '--log-file', log], cleanup)
    await untilFormed(node)
    await rename(log, `${log}.old`)
    node.signal('SIGHUP')
    await until('the log goes on', async () => (await readFile(log, 'utf8')).includes('anew'))
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGPIPE'] as const) node.signal(signal)
    await until('they are told of', async () => {
      return (await readFile(log, 'utf8')).match(/signal ignored/g)?.length === 2
    })
    // That is what Node does at SIGUSR1 when nobody minds it.
    expect(node.stderr).toBe('')
    node.signal('SIGTERM')
    expect((await node.exited).code).toBe(0)
    const lines = (await readFile(`${log}.old`, 'utf8')) + (await readFile(log, 'utf8'))
    const events = lines
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line).event)
    expect(events).toEqual(expect.arrayContaining(['listening', 'asked to stop', 'stopped']))
  })

  onUnix(
    'files of a cluster and of an export: are private, unless access was granted',
    async () => {
      const data = join(await cleanup.directory(), 'new', 'data')
      const port = await freePorts(1)
      const flags = ['--nodes', '1', '--base-port', String(port), '--data', data]
      cleanup.add(() => cassio(['cluster', 'stop', '--data', data], cleanup))
      const started = await cassio(['cluster', 'start', '--detach', ...flags], cleanup)
      expect(started).toMatchObject({ code: 0 })
      const contact = ['--contact', `${LOCAL_HOST}:${port}`]
      expect((await cassio(['set', 'ryan', 'jiang', ...contact], cleanup)).code).toBe(0)
      const backup = join(data, 'backup.jsonl')
      expect((await cassio(['export', backup, ...contact], cleanup)).code).toBe(0)
      expect(await openToOthers(join(data, '..'))).toEqual([])

      await chmod(backup, 0o644)
      expect((await cassio(['export', backup, ...contact], cleanup)).code).toBe(0)
      expect((await stat(backup)).mode & 0o777).toBe(0o644)
    },
  )

  onUnix('a world-writable data directory: a warning, and the node serves', async () => {
    const { data, args } = await placeForNode()
    await mkdir(data)
    await chmod(data, 0o777)
    const node = startCassio(args, cleanup)
    await untilFormed(node)
    await until('the warning', () => node.stderr.includes('others can write to the data directory'))
  })

  onUnix('a secret from a pipe beside a settings file, and a log to a socket', async () => {
    const { args } = await placeForNode()
    const script = 'exec "$@" --config <(echo log-file: /dev/stderr) --secret-file <(seq -s x 20)'
    const node = new Child(spawn('bash', ['-c', script, 'bash', process.execPath, CASSIO, ...args]))
    cleanup.add(() => node.kill())
    await untilFormed(node)
    node.signal('SIGHUP')
    await until('the log continues', () => node.stderr.includes('the log file was opened anew'))
  })

  const hasScript = process.platform === 'linux' && existsSync('/usr/bin/script') ? test : test.skip
  hasScript('on a terminal: text instead of JSON, and it outlives the terminal', async () => {
    const { args } = await placeForNode()
    const command = [process.execPath, CASSIO, ...args].join(' ')
    const terminal = new Child(
      spawn('script', ['-qefc', `echo pid $$; exec ${command}`, '/dev/null']),
    )
    cleanup.add(() => terminal.kill())
    await until('the node has formed its cluster', () => terminal.stdout.includes('cluster formed'))
    const pid = Number(/pid (\d+)/.exec(terminal.stdout)![1])
    cleanup.add(() => process.kill(pid, 'SIGKILL'))
    expect(terminal.stdout).toMatch(/info.* listening .*address=/)
    expect(terminal.stdout).not.toContain('{"')
    await terminal.kill()
    const [address] = args.slice(2)
    expect(await cassio(['set', 'ryan', 'jiang', '--contact', address!], cleanup)).toMatchObject({
      code: 0,
    })
  })
})
