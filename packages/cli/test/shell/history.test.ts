import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import os, { tmpdir } from 'node:os'
import { join } from 'node:path'
import { IS_WINDOWS, testOnUnix } from '../../../../test/needs'
import { History, historyPath } from '../../src/shell/history'

describe('history: a file of lines', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-history-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  test('added lines: are read back newest first, from a private file', () => {
    const path = join(directory, 'history')
    const history = new History(path)
    history.add('get a')
    history.add('  ')
    history.add('get b')
    expect(new History(path).load()).toEqual(['get b', 'get a'])
    if (!IS_WINDOWS) expect(statSync(path).mode & 0o777).toBe(0o600)
  })

  test('two shells: do not overwrite each other', () => {
    const path = join(directory, 'history')
    const [one, two] = [new History(path), new History(path)]
    one.add('a')
    two.add('b')
    one.add('c')
    expect(two.load()).toEqual(['c', 'b', 'a'])
  })

  testOnUnix('file modes')('a file that others can read: is made private', () => {
    const path = join(directory, 'history')
    writeFileSync(path, 'get a\n', { mode: 0o644 })
    new History(path).load()
    expect(statSync(path).mode & 0o777).toBe(0o600)
  })

  test('a file grown long: is cut to the newest thousand', () => {
    const path = join(directory, 'history')
    writeFileSync(path, Array.from({ length: 2_500 }, (_, i) => `get ${i}\n`).join(''))
    expect(new History(path).load()).toHaveLength(1_000)
    const kept = readFileSync(path, 'utf8').trimEnd().split('\n')
    expect([kept[0], kept.at(-1), kept.length]).toEqual(['get 1500', 'get 2499', 1_000])
  })

  test('a path that cannot be used: is no error', () => {
    const history = new History(directory)
    history.add('get a')
    expect(history.load()).toEqual([])
  })

  test('a line with a login: is not kept', () => {
    const history = new History(join(directory, 'history'))
    history.add('import --from redis://:secret@127.0.0.1')
    history.add('import --from cassandra://ada:secret@127.0.0.1')
    history.add('AUTH ada secret')
    history.add('get auth')
    expect(history.load()).toEqual(['get auth'])
  })

  test('a very long line: is not kept', () => {
    const history = new History(join(directory, 'history'))
    history.add(`set k ${'x'.repeat(5_000)}`)
    expect(history.load()).toEqual([])
  })

  test('a user without a home directory: has no history', () => {
    // Node throws this for a user who is not in /etc/passwd.
    const home = jest.spyOn(os, 'homedir').mockImplementation(() => {
      throw Object.assign(new Error('uv_os_homedir returned ENOENT'), { code: 'ERR_SYSTEM_ERROR' })
    })
    expect(historyPath({})).toBeUndefined()
    home.mockRestore()
  })

  test('CASSIO_HISTORY: names the file, or turns the history off', () => {
    expect(historyPath({ CASSIO_HISTORY: '/x/y' })).toBe('/x/y')
    expect(historyPath({ CASSIO_HISTORY: 'off' })).toBeUndefined()
    expect(historyPath({ CASSIO_HISTORY: '' })).toBeUndefined()
    expect(historyPath({})).toMatch(/\.cassio_history$/)
    expect(new History(undefined).load()).toEqual([])
  })
})
