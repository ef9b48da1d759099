import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { Cluster } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { byTier, IS_DEEP } from '../tiers'
import { run, startRedis, testWith } from './redis-tools'

const cleanup = new Cleanup()
let cluster: Cluster

beforeAll(async () => {
  cluster = await Cluster.start(cleanup)
})
afterAll(() => cleanup.run())

/** A Python that has some of the libraries; .ci/run makes one. */
const PYTHON = process.env.CASSIO_TEST_PYTHON

const IN_NODE = {
  keyv: [[{ n: 1 }, 2, 3], [true, false], null],
  'cache-manager': [[1], 1, 1],
  'connect-redis': [{ cookie: {}, n: 1 }, 1],
  unstorage: [{ n: 1 }, ['a']],
  'rate-limiter-flexible': [1, 0, 'refused after 3'],
  redlock: ['one holder', 0],
  'ioredis, consumer groups': [[['work', [['1-1', ['job', 'a']]]]], 1, [0, null, null, null]],
  'redis, consumer groups': [[{ id: '1-1', message: { job: 'a' } }], 1, 0],
  'bullmq, large results': { completed: 12, failed: 0, waiting: 0 },
  bottleneck: [2, 4, 6, 0],
  'rate-limit-redis': [1, 0],
  'socket.io, publishing': [4],
  'socket.io, streams': [4],
  'bee-queue': [2, 102],
  'node-resque': 5,
  bull: [2, 4, 6, 3],
  bullmq: [2, 4, 6, 3],
}
const IN_PYTHON = {
  redis_py: [[true, 2], true, false],
  redis_py_groups: [[['py:work', [['1-1', { job: 'a' }]]]], 1, 1, 0],
  django: new Array(2).fill([false, 2, { a: 1, b: 2 }, true]),
  flask_caching: [{ n: 1 }, false],
  flask_session: ['1', '2'],
  channels_redis: [{ type: 'hello' }, { type: 'hello' }],
  huey: 5,
  rq: 5,
  celery: 5,
  dramatiq: [5, 7],
  saq: 5,
  limits: [true, true, false],
}

/** The gate has one library for each use: caches, limits, locks, messages, streams and queues. */
const IN_GATE = [
  ...['keyv', 'rate-limiter-flexible', 'redlock', 'socket.io, publishing', 'bullmq'],
  ...['ioredis, consumer groups', 'bullmq, large results', 'redis_py', 'redis_py_groups', 'rq'],
]

type Uses = Readonly<Record<string, unknown>>

/** Runs a program with the address of a node. @returns what it has made of each library. */
function usesOf(program: string, file: string): Uses {
  const args = [join(__dirname, file), `redis://${cluster.addresses[0]}`, ...byTier(IN_GATE, [])]
  const { stdout, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: 250_000 })
  const lines = stdout.split('\n').filter((line) => line.startsWith('['))
  if (lines.length === 0) throw new Error(stderr)
  return Object.fromEntries(lines.map((line) => JSON.parse(line)))
}

function expectUses(found: Uses, expected: Uses): void {
  const isMissing = (name: string) => found[name] === 'not installed'
  const chosen = Object.entries(expected).filter(([name]) => IS_DEEP || IN_GATE.includes(name))
  const results = chosen.map(([name, result]) => [name, isMissing(name) ? found[name] : result])
  expect(found).toEqual(Object.fromEntries(results))
}

describe('conformance: software that is made for Redis', () => {
  test('conformance: libraries for Node: work as they are', () => {
    expectUses(usesOf(process.execPath, 'software.mjs'), IN_NODE)
  })

  const testPython = PYTHON === undefined ? test.skip : test
  testPython('conformance: libraries for Python: work as they are', () => {
    expectUses(usesOf(PYTHON!, 'software.py'), IN_PYTHON)
  })

  const testBoth = PYTHON === undefined ? test.skip : testWith('redis-server')
  testBoth('conformance: django-cacheops: caches and invalidates as with Redis', async () => {
    const program = join(__dirname, 'sentinel', 'cached_models.py')
    for (const address of [await startRedis(cleanup), cluster.addresses[0]]) {
      const said = await run(PYTHON!, [program, `redis://${address}`])
      expect(said.trim()).toBe('[[[5, 5], 1], [[7, 7], 1]]')
    }
  })
})
