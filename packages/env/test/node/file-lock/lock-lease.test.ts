import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type DiskFile, type DiskLock, NodeDisk } from '../../../src'
import { acquireLockFile } from '../../../src/node/file-lock/lock-file'
import { LockLease } from '../../../src/node/file-lock/lock-lease'
import { NodeClock } from '../../../src/node/node-clock'

const BYTES = [Buffer.from('x')]
const LOST = { code: 'ELOCKED', message: expect.stringContaining('while this one was paused') }

describe('lock lease', () => {
  test.each(['monotonicMs', 'wallMs'] as const)(
    'lock lease: only %s counts a pause: a proof is needed, even after a late beat',
    (counting) => {
      const now = { monotonicMs: 0, wallMs: 0 }
      const clock = { monotonicMs: () => now.monotonicMs, wallMs: () => now.wallMs }
      const lease = new LockLease(clock, 10_000)
      for (let beat = 0; beat < 3; beat += 1) {
        now[counting] += 4_000
        lease.endBeat(lease.beginBeat())
      }
      expect(lease.check(() => false)).toBe(true)
      now[counting] += 6_000
      lease.endBeat(lease.beginBeat())
      expect(lease.check(() => false)).toBe(false)
      expect(lease.check(() => true)).toBe(true)
      expect(lease.check(() => false)).toBe(true)
    },
  )
})

// Elsewhere the system's lock refuses the second process, with or without the program flock.
const onLinux = process.platform === 'linux' ? describe : describe.skip
onLinux('a paused owner without a lock of the system', () => {
  const { PATH } = process.env
  let disk: NodeDisk
  let directory: string
  let path: string
  let lock: DiskLock
  let file: DiskFile

  beforeEach(async () => {
    process.env.PATH = ''
    disk = new NodeDisk()
    directory = mkdtempSync(join(tmpdir(), 'cassiopeia-lease-'))
    path = join(directory, 'LOCK')
    // The owner makes no beats, as at a breakpoint.
    const idle = setInterval(() => {}, 2 ** 30).unref()
    const timer = jest.spyOn(globalThis, 'setInterval').mockReturnValue(idle)
    lock = await disk.lock(path).finally(() => timer.mockRestore())
    file = await disk.open(join(directory, 'log'), 'create')
  })

  afterEach(async () => {
    jest.restoreAllMocks()
    process.env.PATH = PATH
    await file.close()
    await lock.release()
    rmSync(directory, { recursive: true })
  })

  function passTime(): void {
    jest.spyOn(NodeClock.prototype, 'wallMs').mockReturnValue(Date.now() + 11_000)
  }

  function takeOver(): Promise<DiskLock> {
    return acquireLockFile(path, { beatMs: 1, silenceMs: 3 })
  }

  const schedules: Record<string, () => Promise<DiskLock | undefined>> = {
    'a second process has the lock': takeOver,
    'a second process has come and gone': async () => void (await (await takeOver()).release()),
    'the lock file was deleted, and a second process has come and gone': async () => {
      rmSync(path)
      await (await takeOver()).release()
      return undefined
    },
    'a second process is about to replace the claim': async () =>
      void writeFileSync(`${path}.takeover`, ''),
  }

  test.each(Object.keys(schedules))('paused owner: %s: it changes no file', async (name) => {
    const second = await schedules[name]!()
    passTime()
    const names = readdirSync(directory)
    const log = join(directory, 'log')
    expect(() => file.appendSync(BYTES)).toThrow(expect.objectContaining(LOST))
    for (const change of [
      () => file.append(BYTES),
      () => file.preallocate(10),
      () => file.truncate(10),
      () => file.sync(),
      () => disk.open(`${log}2`, 'create'),
      () => disk.link(log, `${log}2`),
      () => disk.rename(log, `${log}2`),
      () => disk.unlink(log),
    ]) {
      await expect(change()).rejects.toMatchObject(LOST)
    }
    await new Promise<void>((resolve) => lock.onLost!(resolve))
    expect([readdirSync(directory), readFileSync(log, 'utf8')]).toEqual([names, ''])
    await second?.release()
  })

  test('paused owner: the pause comes during a write: the write fails', async () => {
    const writing = file.append(BYTES)
    writeFileSync(path, '1 - another\n')
    passTime()
    await expect(writing).rejects.toMatchObject(LOST)
  })

  test('paused owner: no other process has come: it goes on, and its counter shows that', async () => {
    const sign = join(directory, readdirSync(directory).find((name) => name.startsWith('owner-'))!)
    const before = readFileSync(sign, 'utf8')
    passTime()
    file.appendSync(BYTES)
    expect(readFileSync(sign, 'utf8')).not.toBe(before)
    await file.append(BYTES)
    expect(readFileSync(join(directory, 'log'), 'utf8')).toBe('xx')
  })
})
