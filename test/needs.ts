/** Skips tests that this machine cannot run, and says why. */
import { rmSync } from 'node:fs'

export const IS_WINDOWS: boolean = process.platform === 'win32'
export const IS_WINE: boolean = IS_WINDOWS && process.env.WINEPREFIX !== undefined

/**
 * Returns `test` if the machine has what a test needs, and otherwise `test.skip`.
 * @param what Completes "needs", such as 'a POSIX shell'.
 */
export function testIf(hasIt: boolean, what: string): jest.It {
  if (hasIt) return test
  const withReason =
    (skip: (name: string, ...rest: never[]) => void) =>
    (name: string, ...rest: never[]) => {
      process.stderr.write(`skipped, since it needs ${what}: ${name}\n`)
      skip(name, ...rest)
    }
  const each = (table: readonly unknown[]) => withReason(test.skip.each(table))
  return Object.assign(withReason(test.skip), { each }) as unknown as jest.It
}

/** For a test that needs something that Windows lacks. */
export function testOnUnix(what: string): jest.It {
  return testIf(!IS_WINDOWS, what)
}

/** Removes a folder with a log, whose file stays open. Windows may then keep the folder. */
export function removeLogFolder(path: string): void {
  try {
    rmSync(path, { recursive: true, force: true })
  } catch (error) {
    if (!IS_WINDOWS) throw error
  }
}
