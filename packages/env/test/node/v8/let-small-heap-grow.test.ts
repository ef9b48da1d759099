/** @jest-sandbox */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { keepHeapTight, letSmallHeapGrow } from '../../../src/node/v8/let-small-heap-grow'

jest.mock('node:v8')
afterEach(() => jest.useRealTimers())

test('V8 heap: it grows and shrinks: only a small heap gets the larger growth factor', () => {
  jest.useFakeTimers()
  const setOld = (mib: number) => {
    const spaces = [{ space_name: 'old_space', space_used_size: mib * 2 ** 20 }]
    jest.mocked(getHeapSpaceStatistics).mockReturnValue(spaces as never)
  }
  setOld(10)
  letSmallHeapGrow()
  for (const mib of [20, 100, 200, 10]) {
    setOld(mib)
    jest.advanceTimersByTime(1_000)
  }
  expect(jest.mocked(setFlagsFromString).mock.calls.flat()).toEqual(
    [300, 0, 300].map((percent) => `--heap-growing-percent=${percent}`),
  )
  keepHeapTight()
  jest.advanceTimersByTime(1_000)
  expect(setFlagsFromString).toHaveBeenCalledWith('--heap-growing-percent=30')
})
