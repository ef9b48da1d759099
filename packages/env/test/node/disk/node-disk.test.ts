import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { IS_WINDOWS, testIf, testOnUnix } from '../../../../../test/needs'
import { NodeDisk, silentLogger } from '../../../src'
import { diskConformance } from '../../conformance/disk-conformance'

const directories: string[] = []

function makeTemporary(): string {
  const directory = mkdtempSync(join(tmpdir(), 'cassiopeia-env-'))
  directories.push(directory)
  return directory
}

afterAll(() => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true })
})

diskConformance('node disk', async () => ({
  disk: new NodeDisk(),
  directory: makeTemporary(),
  run: (body) => body(),
}))

describe('node disk', () => {
  it('node disk: read with impossible arguments: rejected, and close does not wait for it', async () => {
    const file = await new NodeDisk().open(join(makeTemporary(), 'log'), 'create')
    await expect(file.read(Buffer.alloc(1), 0.5)).rejects.toMatchObject({
      code: 'ERR_OUT_OF_RANGE',
    })
    await file.close()
  })

  it('node disk: an append of more than 2 GiB: no write is too large for its count', async () => {
    const file = await new NodeDisk().open(join(makeTemporary(), 'log'), 'create')
    let end = 0
    const write = (_: number, buffers: Buffer[], position: number) => {
      const bytes = buffers.reduce((sum, { length }) => sum + length, 0)
      expect([position, bytes < 2 ** 31]).toEqual([end, true])
      end += bytes
      return bytes
    }
    const fs = require('node:fs')
    const spies = [
      jest.spyOn(fs, 'writevSync').mockImplementation(write as never),
      jest.spyOn(fs, 'writev').mockImplementation(((...args: Parameters<typeof write>) => {
        const done = args.at(-1) as unknown as (error: null, bytes: number) => void
        done(null, write(...args))
      }) as never),
    ]
    try {
      const buffers = new Array<Buffer>(300).fill(Buffer.alloc(10_000_000))
      await file.append(buffers)
      file.appendSync!(buffers)
      expect(end).toBe(6_000_000_000)
    } finally {
      for (const spy of spies) spy.mockRestore()
      await file.close()
    }
  })

  const sharedMemory = '/dev/shm'
  const hasTwo = testIf(
    !IS_WINDOWS &&
      existsSync(sharedMemory) &&
      statSync(sharedMemory).dev !== statSync(tmpdir()).dev,
    'two file systems',
  )
  hasTwo('node disk: link to another file system: EXDEV', async () => {
    const from = join(makeTemporary(), 'file')
    writeFileSync(from, '')
    const link = new NodeDisk().link(from, join(sharedMemory, `cassiopeia-env-${process.pid}`))
    await expect(link).rejects.toMatchObject({ code: 'EXDEV' })
  })

  const hasProc = testIf(process.platform === 'linux', '/proc')
  hasProc(
    'node disk: a file system that cannot sync directories: one warning, no error',
    async () => {
      const warn = jest.fn()
      const disk = new NodeDisk({ ...silentLogger, warn })
      await disk.syncDirectory(makeTemporary())
      expect(warn).not.toHaveBeenCalled()
      // It answers EINVAL, as folders that VirtualBox shares.
      await disk.syncDirectory('/proc')
      await disk.syncDirectory('/proc/self')
      expect(warn.mock.calls).toEqual([[expect.any(String), { directory: '/proc' }]])
    },
  )

  it('node disk: freeBytes: what the system says that users may still write', async () => {
    const directory = makeTemporary()
    const { bavail, bsize } = statfsSync(directory)
    const free = await new NodeDisk().freeBytes(directory)
    // Others write meanwhile.
    expect(Math.abs(free - bavail * bsize)).toBeLessThan(2 ** 30)
  })

  const onUnix = testOnUnix('file modes')
  onUnix.each([0, 0o022, 0o077])(
    'node disk: with umask %d: all files are private to their owner',
    async (umask) => {
      const top = makeTemporary()
      const disk = new NodeDisk()
      const earlier = process.umask(umask)
      try {
        await disk.makeDirectory(`${top}/a/b`)
        for (const mode of ['create', 'append'] as const) {
          await (await disk.open(`${top}/a/b/${mode}`, mode)).close()
        }
        const lock = await disk.lock(`${top}/a/b/LOCK`)
        const names = readdirSync(top, { recursive: true, encoding: 'utf8' })
        expect(names).toEqual(
          expect.arrayContaining(['a/b', 'a/b/LOCK', 'a/b/append', 'a/b/create']),
        )
        for (const name of names) {
          const stats = statSync(join(top, name))
          expect([name, stats.mode & 0o777]).toEqual([name, stats.isDirectory() ? 0o700 : 0o600])
        }
        await lock.release()
      } finally {
        process.umask(earlier)
      }
    },
  )

  onUnix('node disk: a world-readable file: is made private when it is opened', async () => {
    const path = join(makeTemporary(), 'table')
    writeFileSync(path, 'cells')
    for (const [before, after] of [
      [0o644, 0o600],
      // Opened to a group on purpose.
      [0o640, 0o640],
    ] as const) {
      const disk = new NodeDisk()
      for (const open of [
        async () => (await disk.open(path, 'read')).close(),
        () => disk.readFile(path),
      ]) {
        chmodSync(path, before)
        await open()
        expect(statSync(path).mode & 0o777).toBe(after)
      }
    }
  })
})
