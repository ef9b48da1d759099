import { Simulation } from '@cassiopeia/env'
import {
  type JoinFunction,
  type NodeOptions,
  parseNodeOptions,
  startNode,
} from '@cassiopeia/server'

const FIRST = 'first.invalid:9000'

async function withFounder() {
  const simulation = new Simulation({ seed: 1 })
  const machine = (name: string) => {
    const process = simulation.process(name, { host: `${name}.invalid` })
    const start = (options: Partial<NodeOptions>, port = 9000) =>
      simulation.run(
        async () => {
          process.kill()
          const own = {
            listen: `${process.host}:${port}`,
            dataDirectory: '/data',
            partitionBits: 10,
          }
          const node = await startNode({ ...own, ...options, ports: process.restart() })
          await node.formed
          return node
        },
        { limitMs: 60_000 },
      )
    return { process, start }
  }
  const first = machine('first')
  await first.start({ found: true, foundImmediately: true })
  return { simulation, first, second: machine('second') }
}

it('seeds: a function throws, hangs and returns nonsense: logged, and called again', async () => {
  const { second } = await withFounder()
  const onAbort = jest.fn()
  const attempts: JoinFunction[] = [
    () => {
      throw new Error('no credentials')
    },
    () => Promise.reject(Object.create(null)),
    ({ signal }) => new Promise(() => signal.addEventListener('abort', onAbort)),
    ...[undefined, FIRST, [1], [], ['nonsense'], ['first.invalid:1']].map(
      (each) => () => each as string[],
    ),
  ]
  await second.start({ join: (call) => (attempts.length > 0 ? attempts.shift()!(call) : [FIRST]) })
  const lines = second.process.logLines().filter(({ event }) => event.startsWith('no nodes'))
  const reasons = ['credentials', 'without a message', '10 s', 'a list', 'empty', 'not an address']
  expect(lines.map(({ fields }) => fields.reason)).toEqual(
    reasons.map((each) => expect.stringContaining(each)),
  )
  expect(onAbort).toHaveBeenCalledTimes(1)
})

it('seeds: only the last of many addresses answers: it gets its turn', async () => {
  const { second } = await withFounder()
  const dead = Array.from({ length: 50 }, (_, at) => `first.invalid:${1000 + at}`)
  await second.start({ join: () => [...dead, FIRST] })
})

it('seeds: all members have moved: they are looked up until one answers', async () => {
  const { simulation, first, second } = await withFounder()
  const join = jest.fn(() => [FIRST])
  await second.start({ join })
  second.process.kill()
  await first.start({ found: true }, 9100)
  join.mockReturnValue(['first.invalid:9100']).mockReturnValueOnce(['first.invalid:1'])
  const node = await second.start({ join }, 9100)
  await simulation.advance(30_000)
  expect(node.sees(['first.invalid:9100'])).toBe(true)
  expect(join).toHaveBeenCalledTimes(3)
})

it('seeds: srv:9000 is a host and a port, and an SRV name has no port', async () => {
  const { simulation, second } = await withFounder()
  const { ports } = simulation.process('srv', { host: 'srv' })
  const secret = 'a secret of this test'
  await simulation.run(
    startNode({
      listen: 'srv:9000',
      found: true,
      dataDirectory: '/data',
      partitionBits: 10,
      secret,
      ports,
    }),
  )
  await second.start({ join: ['srv:none.invalid', 'srv:9000'], secret })
  for (const seed of ['srv:', 'srv:a:9000', 'srv:a..b', 'srv://a']) {
    expect(() => parseNodeOptions({ join: [seed], dataDirectory: '/data' })).toThrow('a DNS name')
  }
})
