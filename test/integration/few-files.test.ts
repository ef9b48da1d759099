import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { Child, ROOT } from './processes'
import { RawConnection } from './sockets'
import { CLIENT_DEADLINES, Cleanup, freePorts, LOCAL_HOST, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const FILES = 256
const IDLE = 400
const onUnix = process.platform === 'win32' ? test.skip : test

// Idle connections took all files, and the first table that could not be opened ended the node for good.
onUnix(
  'node: more idle connections than it may open files: it keeps some for its tables',
  async () => {
    const address = `${LOCAL_HOST}:${await freePorts(1)}`
    const data = join(await cleanup.directory(), 'data')
    const cassio = join(ROOT, 'packages', 'cli', 'bin', 'cassio.js')
    const flags = [
      ...['--memory-bytes-max', '4MiB', '--memtable-bytes', '64KiB'],
      ...['--rf', '1', '--log-level', 'debug'],
    ]
    const args = ['node', '--listen', address, '--members', address, '--data', data, ...flags]
    const limited = `ulimit -n ${FILES} && exec "$0" "$@"`
    const node = new Child(spawn('sh', ['-c', limited, process.execPath, cassio, ...args]))
    cleanup.add(() => node.kill())
    await until('the node has formed its cluster', () => node.stdout.includes('"formed"'))

    const client = new CassioClient({ contactPoints: [address], ...CLIENT_DEADLINES })
    cleanup.add(() => client.disconnect())
    await client.connect()
    const idle = await Promise.all(
      Array.from({ length: IDLE }, async (_, i) => {
        const connection = await RawConnection.open(address, cleanup)
        // Half of them have spoken: those do not give way to others.
        if (i % 2 === 0) connection.send('PING\r\n')
        return connection
      }),
    )
    await until(
      'some are refused',
      () => idle.filter(({ isClosed }) => isClosed).length > IDLE - FILES,
    )

    const value = Buffer.alloc(1_000, 'x')
    for (let round = 0; round < 10; round += 1) {
      const keys = Array.from({ length: 100 }, (_, i) => `${round}-${i}`)
      await Promise.all(keys.map((key) => client.set(key, value)))
    }
    expect(await client.get('0-0')).toEqual(value)
    await until('a table is written', () => node.stderr.includes('"event":"flushed"'))
    const refusals = node.stderr.match(/connection refused: too many/g) ?? []
    expect(refusals.length).toBeLessThan(5)
    node.signal('SIGTERM')
    expect((await node.exited).code).toBe(0)
  },
)
