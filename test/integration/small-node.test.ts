import { readFileSync } from 'node:fs'
import { Cluster, startCassio } from './processes'
import { Cleanup, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const SMALL = ['--found-immediately', '--total-memory-bytes', '512MiB']
const testOnLinux = process.platform === 'linux' ? test : test.skip

/** The command's process, or its child if the node runs there. */
function nodeOf(pid: number): number {
  return Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1').split(' ')[0] || pid)
}

function hasMallocSettings(pid: number): boolean {
  const variables = readFileSync(`/proc/${pid}/environ`, 'latin1').split('\0')
  return ['MALLOC_MMAP_THRESHOLD_=131072', 'MALLOC_ARENA_MAX=1'].every((each) =>
    variables.includes(each),
  )
}

describe("processes: a node of 512 MiB has glibc's settings", () => {
  testOnLinux(
    'its parent has a channel: it serves, stops in order, and ends with the command',
    async () => {
      const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1, flags: SMALL })
      const [node] = cluster.nodes
      expect(hasMallocSettings(nodeOf(node!.pid))).toBe(true)
      await (await cluster.client()).set('key', 'value')
      expect((await node!.stop()).code).toBe(0)

      await cluster.startAll()
      expect(await (await cluster.client()).get('key')).toBe('value')
      // This waits until every process has closed the command's output.
      await node!.kill()
    },
  )

  testOnLinux(
    'a second one finds the directory in use: its exit code is that of the node',
    async () => {
      const [plan] = (await Cluster.plan(cleanup, { nodes: 1 })).nodes
      const { address, directory } = plan!
      const args = [
        'node',
        '--listen',
        address,
        '--members',
        address,
        '--data',
        directory,
        ...SMALL,
      ]
      const first = startCassio(args, cleanup)
      await until('the node has formed', () => first.stdout.includes('formed'))
      expect(hasMallocSettings(nodeOf(first.pid))).toBe(true)
      const plain = await startCassio(args.slice(0, -2), cleanup).exited
      const small = await startCassio(args, cleanup).exited
      expect([small.code, plain.code === 0]).toEqual([plain.code, false])
      first.signal('SIGTERM')
      expect((await first.exited).code).toBe(0)
    },
  )
})
