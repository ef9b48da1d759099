/** @jest-sandbox */
import { read } from 'node:fs'
import { NodeDisk } from '../../../src/node/disk/node-disk'
import { enlargeThreadPool, nodeThreads, poolSize } from '../../../src/node/threads/thread-pool'

jest.mock('node:fs', () => ({ ...jest.requireActual('node:fs'), read: jest.fn() }))

const filesOf = (files: Record<string, string>) => (path: string) => files[path]

const given = process.env.UV_THREADPOOL_SIZE
afterEach(() => {
  if (given === undefined) delete process.env.UV_THREADPOOL_SIZE
  else process.env.UV_THREADPOOL_SIZE = given
})

test('thread pool: a size that the user has set: stays', () => {
  process.env.UV_THREADPOOL_SIZE = '7'
  enlargeThreadPool()
  expect(process.env.UV_THREADPOOL_SIZE).toBe('7')
})

test.each([
  ['no limits', {}, 64],
  ['usual limits', { '/proc/self/limits': 'Max processes  4096  4096  processes\n' }, 64],
  ['few processes', { '/proc/self/limits': 'Max processes  256  256  processes\n' }, 16],
  ['few addresses', { '/proc/self/limits': 'Max address space  4000000000  unlimited\n' }, 4],
  ['a limit on tasks', { '/proc/self/cgroup': '0::/\n', '/sys/fs/cgroup/pids.max': '40\n' }, 10],
])('thread pool: %s: a node asks for no more threads than can start', (_what, files, threads) => {
  expect(nodeThreads(filesOf(files), true)).toBe(threads)
})

test.each([
  [undefined, 11, 4],
  ['64', 71, 64],
  ['64', 11, 4],
  ['64', undefined, 64],
  ['many', 8, 1],
])('thread pool: variable %s, and %s threads run: its size is %i', (text, threads, size) => {
  const files = threads === undefined ? {} : { '/proc/self/status': `Threads:\t${threads}\n` }
  expect(poolSize(text, filesOf(files))).toBe(size)
})

test('thread pool: four threads, and reads that hang: one stays free, and jobs take none', async () => {
  delete process.env.UV_THREADPOOL_SIZE
  const disk = new NodeDisk()
  const [file, ofJob] = [
    disk.openSync(__filename),
    new NodeDisk(undefined, false).openSync(__filename),
  ]
  const reads = Array.from({ length: 10 }, () => file.read(Buffer.alloc(1), 0))
  expect(await ofJob.read(Buffer.alloc(6), 0)).toBe(6)
  const { calls } = jest.mocked(read).mock
  expect(calls).toHaveLength(3)
  // A read that fails frees its thread, too. The file closes after those that wait.
  const [outcomes, closed] = [Promise.allSettled(reads), file.close()]
  for (let i = 0; i < 10; i += 1) {
    ;(calls[i]!.at(-1) as (error: Error) => void)(new Error('EIO'))
    await new Promise(setImmediate)
  }
  expect((await outcomes).map(({ status }) => status)).toEqual(Array(10).fill('rejected'))
  await Promise.all([closed, ofJob.close()])
})

test('thread pool: s390x has 64 bits: it gets as many threads as x64', () => {
  const sizeOn = (value: string) => {
    Object.defineProperty(process, 'arch', { value })
    delete process.env.UV_THREADPOOL_SIZE
    enlargeThreadPool()
    return process.env.UV_THREADPOOL_SIZE
  }
  const { arch } = process
  const sizes = [sizeOn('s390x'), sizeOn('x64')]
  Object.defineProperty(process, 'arch', { value: arch })
  expect(sizes[0]).toBe(sizes[1])
})
