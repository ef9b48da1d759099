import { retryWhileHeld, retryWhileHeldSync } from '../../../src/node/disk/held-files'
import { systemCode, systemError } from '../../../src/system-error'

type Retry = (change: () => void, wait: (ms: number) => void) => Promise<void>

const FORMS: Readonly<Record<string, Retry>> = {
  async: (change, wait) =>
    retryWhileHeld(
      async () => change(),
      async (ms) => wait(ms),
    ),
  sync: async (change, wait) => retryWhileHeldSync(change, wait),
}

describe.each(Object.entries(FORMS))('held files, %s', (_, retry) => {
  test.each([
    ['a scanner closes the file: the call succeeds', ['EPERM', 'EBUSY', 'EACCES'], undefined, 70],
    ['the file stays open: the error is passed on', Array(20).fill('EPERM'), 'EPERM', 2_550],
    ['another error: the call is not repeated', ['ENOENT'], 'ENOENT', 0],
  ])('%s', async (_, codes: string[], expected, expectedMs) => {
    const left = [...codes]
    let waitedMs = 0
    const change = () => {
      if (left.length > 0) throw systemError(left.shift()!, 'rename', 'a')
    }
    const wait = (ms: number) => {
      waitedMs += ms
    }
    expect([await retry(change, wait).catch(systemCode), waitedMs]).toEqual([expected, expectedMs])
  })
})
