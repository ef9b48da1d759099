import fs, {
  appendFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeLogFolder } from '../../../../../test/needs'
import { LogFile } from '../../../src'

describe('log file', () => {
  let directory: string
  let path: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassiopeia-log-file-'))
    path = join(directory, 'node.log')
  })
  afterEach(() => {
    jest.restoreAllMocks()
    removeLogFolder(directory)
  })

  test('many lines: the size is bounded, and no recent line of any writer is missing', () => {
    const bounds = { bytesMax: 4_096, partsMax: 3 }
    const file = new LogFile(path, bounds)
    for (let i = 0; i < 2_000; i += 1) file.write(`line ${i}.\n`)
    appendFileSync(path, 'the process has no memory left\n')
    const names = ['node.log', 'node.log.1', 'node.log.2', 'node.log.3']
    expect(readdirSync(directory).sort()).toEqual(names)
    for (const name of names) {
      const { mode, size } = statSync(join(directory, name))
      expect(size).toBeLessThan(bounds.bytesMax + 100)
      if (process.platform !== 'win32') expect(mode & 0o777).toBe(0o600)
    }
    const text = [...names].reverse().map((name) => readFileSync(join(directory, name), 'utf8'))
    const lines = text.join('').trimEnd().split('\n')
    expect(lines.pop()).toBe('the process has no memory left')
    const numbers = lines.map((line) => Number(/^line (\d+)\.$/.exec(line)?.[1]))
    expect(numbers).toEqual(numbers.map((_, i) => 2_000 - numbers.length + i))
  })

  test('moved away, then reopened: each line is in one of the two files', () => {
    const file = new LogFile(path)
    file.write('a\n')
    renameSync(path, `${path}.old`)
    file.write('b\n')
    file.reopen()
    file.write('c\n')
    expect(readFileSync(`${path}.old`, 'utf8')).toBe('a\nb\n')
    expect(readFileSync(path, 'utf8')).toBe('c\n')
  })

  test('reopening fails: this is logged, and the old file stays in use', () => {
    const file = new LogFile(join(directory, 'logs', 'node.log'))
    renameSync(join(directory, 'logs'), join(directory, 'moved'))
    expect(() => file.reopen()).toThrow('ENOENT')
    file.write('a\n')
    expect(readFileSync(join(directory, 'moved', 'node.log'), 'utf8')).toBe('a\n')
  })

  test('the folder can no longer be entered: lines are still written', () => {
    const file = new LogFile(path)
    jest.spyOn(fs, 'statSync').mockImplementationOnce(() => {
      throw Object.assign(new Error('permission denied'), { code: 'EACCES' })
    })
    file.write('a\n')
    file.write('b\n')
    expect(readFileSync(path, 'utf8')).toBe('a\nb\n')
  })

  test('the disk is full in the middle of a line: the next one is whole', () => {
    const file = new LogFile(path)
    const write = fs.writeSync
    const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    jest
      .spyOn(fs, 'writeSync')
      .mockImplementationOnce((to, bytes) => write(to, (bytes as unknown as Buffer).subarray(0, 3)))
      .mockImplementationOnce(() => {
        throw full
      })
      .mockImplementationOnce(() => {
        throw full
      })
    file.write('first\n')
    file.write('second\n')
    file.write('third\n')
    file.write('fourth\n')
    expect(readFileSync(path, 'utf8')).toBe('fir\nthird\nfourth\n')
  })
})
