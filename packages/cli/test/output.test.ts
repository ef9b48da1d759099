import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { testIf, testOnUnix } from '../../../test/needs'
import { ExitCode } from '../src/process/exit-codes'

const cassio = join(__dirname, '..', 'bin', 'cassio.js')

/** Runs a line of a Unix shell in which `cassio` is the built command. */
function inShell(line: string) {
  const script = `cassio() { "${process.execPath}" "${cassio}" "$@"; }; ${line}`
  const { status, stderr } = spawnSync('sh', ['-c', script], { encoding: 'utf8' })
  return { status, stderr }
}

const hasFull = process.platform === 'linux' && existsSync('/dev/full')

describe('standard output of the built command', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-output-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  testIf(hasFull, '/dev/full')('a full disk: is an error with its exit code', () => {
    const { status, stderr } = inShell('cassio --help >/dev/full')
    expect(status).toBe(ExitCode.error)
    expect(stderr).toContain('standard output cannot be written: ENOSPC')
  })

  testOnUnix('ulimit')('space for only half of the output: is an error, too', () => {
    const file = join(directory, 'out')
    const { status, stderr } = inShell(`ulimit -f 1; cassio --help >"${file}"`)
    expect(statSync(file).size).toBeLessThanOrEqual(1024)
    expect([status, stderr]).toEqual([ExitCode.error, expect.stringContaining('cannot be written')])
  })

  test('a closed pipe: is not an error, and is not reported', async () => {
    const child = spawn(process.execPath, [cassio, '--help'], { stdio: ['ignore', 'pipe', 'pipe'] })
    child.stdout.destroy()
    let errors = ''
    child.stderr.setEncoding('utf8').on('data', (text) => {
      errors += text
    })
    const [code] = await once(child, 'close')
    expect([code, errors]).toEqual([ExitCode.ok, ''])
  })
})
