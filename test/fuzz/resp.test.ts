/** Sends Redis commands with changed arguments, and streams of commands with changed bytes. */
import { WireClient } from '../../packages/kv/test/node/wire-client'
import { encodeRequest, RespClient } from '../../packages/redis/test/resp-client'
import { oddRequest } from '../conformance/odd-requests'
import { oddExpression, scriptOf } from '../conformance/odd-scripts'
import { testSeeds } from '../seed'
import { fuzzNode } from './fuzzed-node'

const CONNECTIONS = 150
const COMMANDS_PER_CONNECTION = 12

testSeeds('fuzz: RESP: no accident, and the node goes on', 1, (seed) =>
  fuzzNode(seed, {}, async ({ cluster, address, mutator, judge }) => {
    const { random } = mutator
    const redis = await RespClient.dial(cluster)
    const table = (await cluster.run(redis.ask('COMMAND'))) as [string][]
    const names = table.map(([name]) => name)
    expect(names).toContain('xadd')

    const drawCommand = (): string[] => {
      if (random.chance(0.02)) return ['EVAL', mutator.text(scriptOf([oddExpression(random)])), '0']
      const [name, ...args] = oddRequest(random)
      if (random.chance(0.4)) return [name!, ...args]
      if (random.chance(0.3)) return [mutator.pick(names), ...args]
      const drawWord = () => mutator.pick(oddRequest(random))
      return [name!, ...mutator.changeParts(args, drawWord, mutator.text)]
    }
    for (let i = 0; i < CONNECTIONS; i += 1) {
      const drawn = Array.from({ length: COMMANDS_PER_CONNECTION }, drawCommand)
      const commands = random.chance(0.2) ? [['MULTI'], ...drawn, ['EXEC']] : drawn
      const isInline = random.chance(0.1)
      const parts = commands.map((words) =>
        isInline ? Buffer.from(`${words.join(' ')}\r\n`) : encodeRequest(words),
      )
      const bytes = random.chance(0.3) ? mutator.bytes(Buffer.concat(parts)) : Buffer.concat(parts)
      const wire = await WireClient.dial(cluster.simulation, address)
      const cut = random.below(bytes.length + 1)
      for (const piece of [bytes.subarray(0, cut), bytes.subarray(cut)]) wire.write(piece)
      wire.end()
      // Some commands block, and some changes leave a request incomplete.
      await wire.untilClosed(200).catch(() => wire.destroy())
      const shown = () => commands.map((words) => words.map((word) => word.slice(0, 24)).join(' '))
      judge(() => JSON.stringify(shown()), wire.text)
    }
  }),
)
