/** @jest-sandbox */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  cpSync,
  existsSync,
  mkdtempSync,
  promises,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import { byTier } from '../../../../../test/tiers'
import { NodeDisk } from '../../../src'
import { acquireLockFile } from '../../../src/node/file-lock/lock-file'
import { isAbandoned, signPath } from '../../../src/node/file-lock/lock-heartbeat'

const directories: string[] = []

function makeTemporary(): string {
  const directory = mkdtempSync(join(tmpdir(), 'cassiopeia-lock-'))
  directories.push(directory)
  return directory
}

afterAll(() => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true })
})

/** Real processes run the compiled package: `npm run build` comes first. */
const compiled = resolve(__dirname, '../../../dist/index.js')

const lockerProgram = `
const { NodeDisk } = require(process.argv[1])
process.stdin.once('data', () => {
  new NodeDisk().lock(process.argv[2]).then(
    () => console.log('locked'),
    (error) => console.log(error.code, error.message),
  )
})
process.stdin.on('end', () => process.exit())
console.log('ready')
`

class Locker {
  readonly child: ChildProcess
  private output = ''
  private wake: () => void = () => {}

  /** @param wrap A command that runs the process, such as in a container. */
  constructor(path: string, wrap: readonly string[] = []) {
    const [command, ...args] = [...wrap, process.execPath, '-e', lockerProgram, compiled, path]
    this.child = spawn(command!, args)
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.setEncoding('utf8').on('data', (text) => {
        this.output += text
        this.wake()
      })
    }
  }

  async line(pattern: RegExp): Promise<string> {
    for (;;) {
      const match = pattern.exec(this.output)
      if (match !== null) return match[0]
      await new Promise<void>((resolve) => {
        this.wake = resolve
      })
    }
  }

  async lock(): Promise<string> {
    await this.line(/ready/)
    this.child.stdin?.write('go')
    return this.line(/^(locked|E.*)$/m)
  }

  async end(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return
    const exit = once(this.child, 'exit')
    this.child.kill(signal)
    await exit
  }
}

describe('node disk lock', () => {
  const disk = new NodeDisk()
  let path: string
  let lockers: Locker[]

  beforeEach(() => {
    path = join(makeTemporary(), 'LOCK')
    lockers = []
  })

  afterEach(async () => {
    await Promise.all(lockers.map((locker) => locker.end('SIGKILL')))
  })

  function locker(wrap?: readonly string[]): Locker {
    const made = new Locker(path, wrap)
    lockers.push(made)
    return made
  }

  it('needs the compiled package', () => {
    expect(existsSync(compiled)).toBe(true)
  })

  it('node disk lock: held by another process: refused, naming its pid; free after kill -9', async () => {
    const owner = locker()
    expect(await owner.lock()).toBe('locked')
    const refused = disk.lock(path)
    await expect(refused).rejects.toMatchObject({ code: 'ELOCKED' })
    await expect(refused).rejects.toThrow(`pid ${owner.child.pid}`)
    await owner.end('SIGKILL')
    expect(existsSync(path)).toBe(true)
    const lock = await disk.lock(path)
    expect(readFileSync(path, 'utf8')).toMatch(new RegExp(`^${process.pid} `))
    await lock.release()
    expect(existsSync(path)).toBe(false)
  })

  it('node disk lock: files left by a killed contender: removed by the next lock', async () => {
    const dead = spawn(process.execPath, ['-e', ''])
    await once(dead, 'exit')
    writeFileSync(`${path}.left`, `${dead.pid} - id\n`)
    writeFileSync(`${path}.live`, `${process.pid} - id\n`)
    writeFileSync(`${path}.begun`, '')
    writeFileSync(`${path}.never-written`, '')
    const anHourAgo = new Date(Date.now() - 3_600_000)
    utimesSync(`${path}.never-written`, anHourAgo, anHourAgo)
    const lock = await disk.lock(path)
    const names = readdirSync(dirname(path))
    expect(names).not.toContain(basename(`${path}.left`))
    expect(names).not.toContain(basename(`${path}.never-written`))
    expect(names).toEqual(
      expect.arrayContaining([`${path}.live`, `${path}.begun`].map((each) => basename(each))),
    )
    await lock.release()
  })

  it('node disk lock: the marker of a contender killed before its claim: removed', async () => {
    const owner = locker()
    await owner.lock()
    await owner.end('SIGKILL')
    rmSync(path)
    expect(readdirSync(dirname(path))).toEqual([expect.stringMatching(/^owner-/)])
    await (await disk.lock(path)).release()
    expect(readdirSync(dirname(path))).toEqual([])
  })

  it('node disk lock: held here: another process is refused', async () => {
    const lock = await disk.lock(path)
    expect(await locker().lock()).toContain(`pid ${process.pid}`)
    await lock.release()
    expect(await locker().lock()).toBe('locked')
  })

  it('node disk lock: many contenders find a dead owner: one takes over', async () => {
    const owner = locker()
    await owner.lock()
    await owner.end('SIGKILL')
    const rivals = Array.from({ length: byTier(3, 6) }, () => locker())
    await Promise.all(rivals.map((rival) => rival.line(/ready/)))
    const answers = await Promise.all(rivals.map((rival) => rival.lock()))
    expect(answers.filter((answer) => answer === 'locked')).toHaveLength(1)
    expect(answers.filter((answer) => answer.startsWith('ELOCKED'))).toHaveLength(rivals.length - 1)
  })

  // The winner looked at the sign of a rival that gave up at that moment, and failed.
  it('node disk lock: a liveness marker disappears during the check: no error', async () => {
    const directory = dirname(path)
    for (let i = 0; i < byTier(25, 100); i += 1) {
      writeFileSync(signPath(directory, 'rival'), 'flock\n')
      await Promise.all([
        isAbandoned(directory, 'rival'),
        promises.rm(signPath(directory, 'rival')),
      ])
    }
  })

  it('node disk lock: within one process, many at once: one wins', async () => {
    const results = await Promise.allSettled(
      Array.from({ length: byTier(6, 20) }, () => disk.lock(path)),
    )
    expect(results.filter((result) => result.status === 'fulfilled')).toHaveLength(1)
    expect(await disk.list(join(path, '..'))).toEqual(['LOCK', expect.stringMatching(/^owner-/)])
  })

  it('node disk lock: file torn by a power cut: taken over', async () => {
    writeFileSync(path, '')
    await (await disk.lock(path)).release()
    writeFileSync(path, '123')
    await (await disk.lock(path)).release()
  })

  it('node disk lock: the takeover itself was cut short by a crash: taken over', async () => {
    writeFileSync(path, '')
    writeFileSync(`${path}.takeover`, '')
    await (await disk.lock(path)).release()
    expect(await disk.list(join(path, '..'))).toEqual([])
  })

  const onLinux = process.platform === 'linux' ? it : it.skip
  onLinux('node disk lock: pid used again by another process: taken over', async () => {
    writeFileSync(path, `${process.pid} another-boot:1 0\n`)
    await (await disk.lock(path)).release()
    writeFileSync(path, `${process.ppid} another-boot:1 0\n`)
    await (await disk.lock(path)).release()
  })

  it('node disk lock: taken by an earlier version: release leaves its lock alone', async () => {
    const first = await disk.lock(path)
    writeFileSync(path, `${process.ppid} - id\n`)
    await first.release()
    expect(readFileSync(path, 'utf8')).toBe(`${process.ppid} - id\n`)
  })

  it('node disk lock: a cleaner deletes the lock file: still refused, naming the pid; restored', async () => {
    const owner = locker()
    expect(await owner.lock()).toBe('locked')
    rmSync(path)
    // A contender waits only two beats for the file, and a busy machine may delay the owner's beat.
    const timers = jest.requireActual('node:timers/promises')
    const { setTimeout: sleep } = timers
    const pause = jest.spyOn(timers, 'setTimeout').mockImplementation(async (ms: unknown) => {
      do await sleep(ms)
      while (!existsSync(path))
    })
    const refused = disk.lock(path).finally(() => pause.mockRestore())
    await expect(refused).rejects.toThrow(`pid ${owner.child.pid}`)
    expect(readFileSync(path, 'utf8')).toMatch(new RegExp(`^${owner.child.pid} `))
    rmSync(path)
    await owner.end('SIGKILL')
    await (await disk.lock(path)).release()
    expect(readdirSync(dirname(path))).toEqual([])
  })

  it('node disk lock: other locks in the directory: do not matter', async () => {
    const other = await disk.lock(join(dirname(path), 'other.lock'))
    await (await disk.lock(path)).release()
    await other.release()
  })

  it.each([
    ['locked', process.env.PATH],
    ['counting', ''],
  ])('node disk lock: %s: a cleaner deletes all its files: restored', async (_, PATH) => {
    const before = process.env.PATH
    process.env.PATH = PATH
    try {
      const times = { beatMs: 10, silenceMs: 10_000 }
      const owner = await acquireLockFile(path, times)
      const names = readdirSync(dirname(path))
      const restored = new Promise<void>((resolve) => owner.onRestored!(resolve))
      for (const name of names) rmSync(join(dirname(path), name))
      await restored
      expect(readdirSync(dirname(path))).toEqual(names)
      await expect(acquireLockFile(path, times)).rejects.toMatchObject({ code: 'ELOCKED' })
      rmSync(path)
      await expect(acquireLockFile(path, times)).rejects.toMatchObject({ code: 'ELOCKED' })
      await owner.release()
      expect(readdirSync(dirname(path))).toEqual([])
    } finally {
      process.env.PATH = before
    }
  })

  it('node disk lock: a cleaner deletes the lock file while many ask: at most one gets it', async () => {
    const { PATH } = process.env
    process.env.PATH = ''
    const times = { beatMs: 2, silenceMs: 10_000 }
    try {
      for (let round = 0; round < byTier(2, 8); round += 1) {
        let isOver = false
        const cleaning = (async () => {
          while (!isOver) await promises.rm(path, { force: true })
        })()
        const asking = Array.from({ length: 6 }, () => acquireLockFile(path, times))
        const results = await Promise.allSettled(asking)
        isOver = true
        await cleaning
        const locks = results.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
        expect(locks.length).toBeLessThanOrEqual(1)
        await locks[0]?.release()
      }
    } finally {
      process.env.PATH = PATH
    }
  })

  /** As if the lock's owner had written it in another container: there its pid is another one's here. */
  function moveAway(): void {
    const [, , rest] = readFileSync(path, 'utf8').split(' ')
    const [id, , host] = rest!.split(',')
    writeFileSync(path, `1 another-boot:1 ${id},another-boot/1,${host}`)
  }

  const hasNamespaces =
    spawnSync('unshare', ['--pid', '--fork', '--mount-proc', 'true']).status === 0 ? it : it.skip
  hasNamespaces(
    'node disk lock: two pid namespaces: refused; taken over after a crash',
    async () => {
      const container = ['unshare', '--pid', '--fork', '--kill-child', '--mount-proc']
      const owner = locker(container)
      expect(await owner.lock()).toBe('locked')
      expect(readFileSync(path, 'utf8')).toMatch(/^1 /)
      await expect(disk.lock(path)).rejects.toThrow('pid 1 in another container')
      expect(await locker(container).lock()).toContain('ELOCKED')
      await owner.end('SIGKILL')
      // Its child is killed with it, but a little later.
      const next = locker(container)
      await next.line(/ready/)
      let answer = await next.lock()
      while (answer !== 'locked') answer = await locker(container).lock()
      await expect(disk.lock(path)).rejects.toMatchObject({ code: 'ELOCKED' })
    },
  )

  it('node disk lock: an owner on another host is paused: refused; taken over after it exits', async () => {
    const owner = locker()
    await owner.lock()
    moveAway()
    owner.child.kill('SIGSTOP')
    await expect(disk.lock(path)).rejects.toThrow('remove')
    await owner.end('SIGKILL')
    await (await disk.lock(path)).release()
    expect(readdirSync(dirname(path))).toEqual([])
  })

  it('node disk lock: copied with its directory: the copy is free', async () => {
    const lock = await disk.lock(path)
    const copy = join(makeTemporary(), 'copy')
    cpSync(dirname(path), copy, { recursive: true })
    await (await disk.lock(join(copy, 'LOCK'))).release()
    await expect(disk.lock(path)).rejects.toMatchObject({ code: 'ELOCKED' })
    await lock.release()
  })

  describe('without the program flock', () => {
    const { PATH } = process.env
    const times = { beatMs: 10, silenceMs: 2_000 }

    beforeEach(() => {
      process.env.PATH = ''
    })

    afterEach(() => {
      process.env.PATH = PATH
    })

    it('node disk lock: an owner on another host: refused until its counter stops', async () => {
      const owner = await acquireLockFile(path, times)
      moveAway()
      await expect(acquireLockFile(path, times)).rejects.toMatchObject({ code: 'ELOCKED' })
      await owner.release()
      // Released by hand, as the claim is not its own any more; the counter has gone.
      await (await acquireLockFile(path, times)).release()
      writeFileSync(path, '1 another-boot:1 id,another-boot/1,host\n')
      writeFileSync(join(dirname(path), 'owner-id'), '0000000000000007')
      await (await acquireLockFile(path, { beatMs: 1, silenceMs: 5 })).release()
      expect(readdirSync(dirname(path))).toEqual([])
    })

    it('node disk lock: a dead owner in another container: its counter is watched once', async () => {
      writeFileSync(path, '1 another-boot:1 id,another-boot/1,host\n')
      writeFileSync(join(dirname(path), 'owner-id'), '0000000000000007')
      const pause = jest.spyOn(jest.requireActual('node:timers/promises'), 'setTimeout')
      try {
        await (await acquireLockFile(path, { beatMs: 2, silenceMs: 10 })).release()
        expect(pause.mock.calls.map(([ms]) => ms)).toEqual([2, 2, 2, 2, 2])
      } finally {
        pause.mockRestore()
      }
    })
  })

  // With nolock or local_lock each host would have a lock of its own.
  it('node disk lock: on NFS: a counter shows that the owner is alive', async () => {
    const fs = jest.requireActual('node:fs')
    type Callback = (error: null, found: object) => void
    const statfs = (_path: string, callback: Callback) => callback(null, { type: 0x6969 })
    await jest.isolateModulesAsync(async () => {
      jest.doMock('node:fs', () => ({ ...fs, statfs }))
      try {
        const lock = await require('../../../src/node/file-lock/lock-file').acquireLockFile(path)
        const sign = readdirSync(dirname(path)).find((name) => name.startsWith('owner-'))
        expect(readFileSync(join(dirname(path), sign!), 'utf8')).not.toBe('flock\n')
        await lock.release()
      } finally {
        jest.dontMock('node:fs')
      }
    })
  })

  it('node disk lock: taken over while the owner was paused: the owner is notified', async () => {
    const { PATH } = process.env
    process.env.PATH = ''
    try {
      const owner = await acquireLockFile(path, { beatMs: 5, silenceMs: 2_000 })
      expect(
        readdirSync(dirname(path)).map((name) => readFileSync(join(dirname(path), name), 'utf8')),
      ).not.toContain('flock\n')
      const lost = new Promise<void>((resolve) => owner.onLost!(resolve))
      // What a newcomer does that has seen the counter stand still.
      const newcomer = join(makeTemporary(), 'LOCK')
      const next = await acquireLockFile(newcomer)
      const claim = readFileSync(newcomer)
      writeFileSync(path, claim)
      for (const name of readdirSync(dirname(path))) {
        if (name !== 'LOCK') rmSync(join(dirname(path), name))
      }
      await lost
      // Whoever was still starting asks only now.
      await new Promise<void>((resolve) => owner.onLost!(resolve))
      await owner.release()
      await expect(acquireLockFile(path)).rejects.toMatchObject({ code: 'ELOCKED' })
      await next.release()
    } finally {
      process.env.PATH = PATH
    }
  })

  const onLinuxWithBash = spawnSync('bash', ['-c', 'ulimit -f 0']).status === 0 ? onLinux : it.skip
  onLinuxWithBash('node disk lock: nothing can be written: nothing is left behind', async () => {
    const answer = await locker(['bash', '-c', 'ulimit -f 0; exec "$@"', '-']).lock()
    expect(answer).toMatch(/^EFBIG/)
    expect(readdirSync(dirname(path))).toEqual([])
  })

  it('node disk lock: no hard links: works all the same', async () => {
    const refusal = Object.assign(new Error('EPERM'), { code: 'EPERM' })
    const link = jest.spyOn(promises, 'link').mockRejectedValue(refusal)
    try {
      const results = await Promise.allSettled(
        Array.from({ length: byTier(4, 8) }, () => disk.lock(path)),
      )
      const locks = results.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
      expect(locks).toHaveLength(1)
      await expect(disk.lock(path)).rejects.toMatchObject({ code: 'ELOCKED' })
      await locks[0]!.release()
      writeFileSync(path, '')
      await (await disk.lock(path)).release()
      expect(readdirSync(dirname(path))).toEqual([])
    } finally {
      link.mockRestore()
    }
  })

  it('node disk lock: claim of an earlier version: refused while its process lives', async () => {
    const owner = locker()
    await owner.lock()
    const [pid, start] = readFileSync(path, 'utf8').split(' ')
    for (const name of readdirSync(dirname(path))) rmSync(join(dirname(path), name))
    writeFileSync(path, `${pid} ${start} 7d0f5d5e-7e0b-4f0e-8f52-0a8f3f3f8f11\n`)
    await expect(disk.lock(path)).rejects.toThrow(`pid ${pid}`)
    await owner.end('SIGKILL')
    await (await disk.lock(path)).release()
  })
})
