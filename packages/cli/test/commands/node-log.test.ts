import { mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeLogFolder } from '../../../../test/needs'
import { openNodeLog } from '../../src/commands/node-log'
import type { Io } from '../../src/process/io'
import { fakeIo } from '../fake-io'

/** @param terminals Which of standard output and standard error are terminals. */
function ioWith(terminals: readonly ('output' | 'errors')[]): Io {
  const io = fakeIo()
  for (const name of terminals) Object.assign(io[name], { isTTY: true })
  return io
}

describe('log of a node', () => {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-node-log-'))
  const path = join(directory, 'node.log')
  afterAll(() => removeLogFolder(directory))

  test.each([
    // Programs read lines of JSON, whatever the log is.
    [[], {}, 'json', false],
    [[], { logFormat: 'text' }, 'json', false],
    [['errors'], {}, 'json', true],
    // People are told once.
    [['output', 'errors'], {}, 'none', true],
    [['output', 'errors'], { logLevel: 'warn' }, 'sentences', true],
    [['output', 'errors'], { logFile: path }, 'sentences', false],
    [['output'], {}, 'sentences', false],
    [['output', 'errors'], { logFormat: 'json' }, 'json', false],
  ] as const)(
    'terminals %j, flags %j: standard output has %s',
    (terminals, flags, announcements, isWatched) => {
      expect(openNodeLog(flags, ioWith(terminals))).toMatchObject({ announcements, isWatched })
    },
  )

  test('a log file: has JSON even on a terminal, and text on request', () => {
    const io = ioWith(['output', 'errors'])
    openNodeLog({ logFile: path }, io).logger.info('one')
    openNodeLog({ logFile: path, logFormat: 'text' }, io).logger.info('two')
    const [one, two] = readFileSync(path, 'utf8').split('\n')
    expect(JSON.parse(one!)).toMatchObject({ level: 'info', event: 'one' })
    expect(two).toMatch(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} info {2}two$/)
  })

  test('an unknown level or format: refused, listing the valid ones', () => {
    expect(() => openNodeLog({ logLevel: 'all' }, fakeIo())).toThrow('debug, info, warn')
    expect(() => openNodeLog({ logFormat: 'xml' }, fakeIo())).toThrow('auto, text, json')
  })
})
