import { accessSync, constants } from 'node:fs'
import { delimiter, join } from 'node:path'
import { type Browser, chromium } from 'playwright-core'

const NAMES = ['chromium', 'chromium-browser', 'google-chrome']

/** The program of CASSIO_TEST_CHROMIUM, or else the first that is installed. */
function findChromium(): string | undefined {
  const { CASSIO_TEST_CHROMIUM: given, PATH = '' } = process.env
  if (given !== undefined) return given
  const paths = PATH.split(delimiter).flatMap((folder) => NAMES.map((name) => join(folder, name)))
  return paths.find(isExecutable)
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}

const program = findChromium()

/** `describe` where there is a browser; else tests that are left out, and a line that says so. */
export const describeWithChromium: jest.Describe = (() => {
  if (program !== undefined) return describe
  process.stderr.write('left out, since Chromium is not installed: tests of the console in it\n')
  return describe.skip
})()

/** It asks nobody but the pages' own servers. */
export function startChromium(flags: readonly string[] = []): Promise<Browser> {
  return chromium.launch({
    executablePath: program!,
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
      ...flags,
    ],
  })
}
