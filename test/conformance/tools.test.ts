import { Cluster } from '../integration/processes'
import { Cleanup } from '../integration/world'
import { run, testWith } from './redis-tools'

const cleanup = new Cleanup()
let port = ''

beforeAll(async () => {
  const cluster = await Cluster.start(cleanup)
  port = cluster.addresses[0]!.split(':')[1]!
})
afterAll(() => cleanup.run())

describe('conformance: tools of Redis', () => {
  testWith('redis-cli')(
    'redis-cli: single commands, lines from a pipe, --scan, --pipe',
    async () => {
      const cli = (args: readonly string[], input?: string) =>
        run('redis-cli', ['-p', port, ...args], input)
      expect(await cli(['SET', 'a', 'b'])).toBe('OK\n')
      expect(await cli(['-3', 'GET', 'a'])).toBe('b\n')
      expect(await cli([], 'SET b "c d"\nGET b\nTTL b\n')).toBe('OK\nc d\n-1\n')
      expect((await cli(['--scan'])).split('\n').sort()).toEqual(['', 'a', 'b'])
      expect(await cli(['INFO', 'server'])).toContain('redis_version:')
      const lines = Array.from({ length: 1_000 }, (_, i) => `SET many:${i} ${i}\r\n`)
      expect(await cli(['--pipe'], lines.join(''))).toContain('errors: 0, replies: 1000')
      expect(await cli(['DBSIZE'])).toBe('1002\n')
      expect(await cli(['--bigkeys'])).toContain('Sampled 1002 keys')
    },
  )

  testWith('redis-benchmark')('redis-benchmark: runs, and has nothing to warn of', async () => {
    for (const more of [[], ['-3'], ['-P', '16']]) {
      const args = ['-p', port, '-t', 'ping,set,get,mset', '-n', '200', '-c', '10', '-r', '1000']
      const output = await run('redis-benchmark', [...args, '--csv', ...more])
      expect(output).not.toMatch(/warning|error/i)
      const names = [...output.matchAll(/^"([A-Z_]+)/gm)].map(([, name]) => name)
      expect(names).toEqual(['PING_INLINE', 'PING_MBULK', 'SET', 'GET', 'MSET'])
    }
  })
})
