/** @jest-sandbox */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

type Acquire = typeof import('../../../src/node/file-lock/lock-file').acquireLockFile
type Callback = (error: Error | null, descriptor?: number) => void

/** If a counter decided, the test would run into its time limit. */
const NEVER_SILENT = { beatMs: 3_600_000, silenceMs: 3_600_000 }
const SOON_SILENT = { beatMs: 1, silenceMs: 3 }

/** Each system's flag, and its error, from its manual. */
const SYSTEMS = [
  { platform: 'darwin', flag: 0x20, probe: 0x10, code: 'EAGAIN' },
  { platform: 'win32', flag: 0x10000000, probe: 0, code: 'EBUSY' },
]

const imitated = process.platform === 'linux' ? describe.each(SYSTEMS) : describe.skip.each(SYSTEMS)
imitated('exclusive file, with the `open` of $platform', ({ platform, flag, probe, code }) => {
  const held = new Map<number, string>()
  let honoursFlag: boolean
  let acquire: Acquire
  let directory: string
  let path: string

  beforeEach(() => {
    const fs = jest.requireActual('node:fs')
    const open = (name: string, flags: number | string, ...rest: unknown[]) => {
      const done = rest.at(-1) as Callback
      if (typeof flags === 'string') return fs.open(name, flags, ...rest)
      const conflicts = (flags & probe) === probe && [...held.values()].includes(name)
      if (conflicts) return done(Object.assign(new Error(code), { code }))
      fs.open(name, flags & ~flag & ~probe, (error: Error | null, descriptor: number) => {
        if (error === null && honoursFlag && (flags & flag) !== 0) held.set(descriptor, name)
        done(error, descriptor)
      })
    }
    const close = (descriptor: number, done: Callback) => {
      held.delete(descriptor)
      fs.close(descriptor, done)
    }
    honoursFlag = true
    jest.resetModules()
    jest.doMock('node:fs', () => ({ ...fs, open, close }))
    Object.defineProperty(process, 'platform', { value: platform })
    acquire = require('../../../src/node/file-lock/lock-file').acquireLockFile
    directory = mkdtempSync(join(tmpdir(), 'cassiopeia-exclusive-'))
    path = join(directory, 'store', 'LOCK')
    fs.mkdirSync(join(directory, 'store'))
  })

  afterEach(() => {
    Object.defineProperty(process, 'platform', { value: 'linux' })
    jest.dontMock('node:fs')
    rmSync(directory, { recursive: true })
  })

  const names = () => readdirSync(join(directory, 'store'))

  test('exclusive file: the owner is paused: a second process is refused', async () => {
    const owner = await acquire(path, NEVER_SILENT)
    await expect(acquire(path, SOON_SILENT)).rejects.toMatchObject({ code: 'ELOCKED' })
    await owner.release()
    expect([names(), held.size]).toEqual([[], 0])
  })

  test('exclusive file: a crash, then another host name or a reused pid: no wait', async () => {
    for (const scope of [undefined, 'former-name']) {
      const owner = await acquire(path, NEVER_SILENT)
      held.clear()
      for (const name of scope === undefined ? [] : names()) {
        const file = join(directory, 'store', name)
        writeFileSync(file, readFileSync(file, 'utf8').replace(/,.*,/, `,${scope},`))
      }
      await (await acquire(path, NEVER_SILENT)).release()
      expect(names()).toEqual([])
      await owner.release()
    }
  })

  test('exclusive file: copied with its directory: the copy is free', async () => {
    const owner = await acquire(path, NEVER_SILENT)
    cpSync(join(directory, 'store'), join(directory, 'copy'), { recursive: true })
    await (await acquire(join(directory, 'copy', 'LOCK'), NEVER_SILENT)).release()
    await owner.release()
  })

  test('exclusive file: the file system ignores the flag: the counter and the lease decide', async () => {
    honoursFlag = false
    const owner = await acquire(path, NEVER_SILENT)
    expect(names()).toHaveLength(2)
    const second = await acquire(path, SOON_SILENT)
    // The modules were reset, so this is the clock that `acquire` uses.
    const { NodeClock } = require('../../../src/node/node-clock')
    const now = jest
      .spyOn(NodeClock.prototype, 'wallMs')
      .mockReturnValue(Date.now() + NEVER_SILENT.silenceMs)
    expect(owner.guard).toThrow('paused')
    now.mockRestore()
    await owner.release()
    await second.release()
  })
})
