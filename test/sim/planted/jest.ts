import { spawn } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Tells other processes which bug to plant, if any: those of jest and those of the pool. */
export const PLANTED_VARIABLE = 'CASSIO_PLANTED'
const REPOSITORY = join(__dirname, '../../..')

/** As far as we read jest's report. */
export interface TestResult {
  readonly status: string
  readonly fullName: string
  readonly failureMessages: readonly string[]
}

export interface SuiteOptions {
  /** Which of its tests, as a pattern; default all. */
  readonly tests?: string
  /** See `TestedBug`. */
  readonly seedsFactor?: number
  /** The bug to be planted, if any. */
  readonly planted?: string
}

/** Adds '.test.ts' or '.slow.test.ts' to a path from the repository's root. */
export function testFileOf(suite: string): string {
  const slow = `${suite}.slow.test.ts`
  return existsSync(join(REPOSITORY, slow)) ? slow : `${suite}.test.ts`
}

/**
 * Runs one test file in a process of its own.
 * @param suite From the repository's root, without '.test.ts'.
 * @returns what became of its tests that were run.
 */
export async function runSuite(suite: string, options: SuiteOptions): Promise<TestResult[]> {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-planted-'))
  const outputFile = join(directory, 'report.json')
  try {
    const said = await runJest(suite, options, outputFile)
    const report = JSON.parse(readReport(outputFile, said)) as {
      testResults: { message: string; assertionResults: TestResult[] }[]
    }
    const tests = report.testResults.flatMap(({ assertionResults }) => assertionResults)
    if (tests.length > 0) return tests.filter(({ status }) => status !== 'pending')
    const messages = report.testResults.map(({ message }) => message).join('\n')
    throw new Error(`${suite} could not be run: ${messages || said}`)
  } finally {
    rmSync(directory, { recursive: true })
  }
}

function readReport(path: string, said: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    throw new Error(`jest wrote no report: ${said}`)
  }
}

/** @returns the end of what it said. */
function runJest(
  suite: string,
  { tests, seedsFactor, planted }: SuiteOptions,
  outputFile: string,
): Promise<string> {
  const args = [
    require.resolve('jest/bin/jest'),
    testFileOf(suite),
    ...(tests === undefined ? [] : ['-t', tests]),
    '--runInBand',
    '--json',
    `--outputFile=${outputFile}`,
    `--setupFiles=${join(__dirname, 'plant-in-jest.ts')}`,
  ]
  const env = {
    ...process.env,
    ...(planted === undefined ? {} : { [PLANTED_VARIABLE]: planted }),
    CASSIO_TEST_DEEP: seedsFactor === undefined ? '' : '1',
    CASSIO_TEST_AMOUNT: String(seedsFactor ?? 1),
  }
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, args, { cwd: REPOSITORY, env })
    let said = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      said = (said + text).slice(-4_000)
    })
    child.stdout.resume()
    child.on('error', reject)
    child.on('close', () => resolve(said))
  })
}
