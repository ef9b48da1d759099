/** The simulator's programs and their judge, on three real nodes that are killed and paused. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { CassioClient } from '@cassiopeia/client'
import { KeyedRandom, nodePorts } from '@cassiopeia/env'
import { CLIENT_DEADLINES, Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { judgeKey } from '../linearizable/program-judge'
import { drawStyle, Programs } from '../sim/programs/programs'
import { RedisClient } from '../sim/protocols/redis-client'
import { deepTestSeeds } from '../tiers'
import { ChaosNode } from './chaos-node'

const NODES = 3
const FAULTS = 12
/** The number of programs' pauses between two faults. */
const RESTS_PER_FAULT = 50
/** A real process may stall at any time, so no moment counts as free of faults. */
const ALWAYS = [{ begin: 0, end: Number.POSITIVE_INFINITY }]

jest.setTimeout(600_000)

deepTestSeeds('chaos: programs under kills and pauses: all rules hold', 2, async (seed) => {
  const cleanup = new Cleanup()
  try {
    const programs = await runPrograms(new KeyedRandom(seed, 'programs'), cleanup)
    const judged = [...programs.histories().values()].map((calls) =>
      judgeKey(calls, { faults: ALWAYS }),
    )
    const [first] = judged.flatMap(({ violations }) => violations)
    if (first !== undefined) throw new Error(`${first.rule}: ${first.message}`)
  } finally {
    await cleanup.run()
  }
})

async function runPrograms(random: KeyedRandom, cleanup: Cleanup): Promise<Programs> {
  const nodes = await startNodes(cleanup)
  const contactPoints = nodes.map(({ plan }) => plan.address)
  const connect = async () => {
    const client = new CassioClient({ contactPoints, ...CLIENT_DEADLINES })
    cleanup.add(() => client.disconnect())
    await client.connect()
    return client
  }
  const reader = await connect()
  let rests = 0
  const stage = {
    random,
    isOver: false,
    get nowMs() {
      return performance.now()
    },
    sleep: (ms: number) => sleep(ms),
    rest: () => {
      rests += 1
      return sleep(random.below(40))
    },
  }
  const inflict = async () => {
    for (let fault = 0; fault < FAULTS; fault += 1) {
      rests = 0
      await until('the programs go on', () => stage.isOver || rests >= RESTS_PER_FAULT)
      if (stage.isOver) return
      await disturb(nodes[random.below(NODES)]!, random)
    }
  }
  const programs = new Programs(stage, drawStyle(random))
  const tasks = [
    ...nodes.map(() => programs.runSdk(connect)),
    programs.runRedis(new RedisClient(nodePorts(), () => contactPoints, 0)),
    inflict(),
  ]
  const end = () => {
    stage.isOver = true
  }
  // Even after an error, all tasks end before the nodes are removed.
  await Promise.allSettled(tasks.map((task) => task.finally(end)))
  await Promise.all(tasks)
  await until('all keys are read', () => programs.readAll(reader))
  return programs
}

async function disturb(node: ChaosNode, random: KeyedRandom): Promise<void> {
  if (random.chance(0.25)) {
    await node.kill()
    node.start()
    await until(`${node.name} serves again`, () => node.isServing)
  } else {
    node.pause()
    await sleep(10 ** random.between(1.5, 3.2))
    node.resume()
  }
}

async function startNodes(cleanup: Cleanup): Promise<ChaosNode[]> {
  const root = mkdtempSync(join(tmpdir(), 'cassio-programs-'))
  cleanup.add(() => rmSync(root, { recursive: true, force: true }))
  const base = await freePorts(NODES)
  const addresses = Array.from({ length: NODES }, (_, index) => `${LOCAL_HOST}:${base + index}`)
  const way = ['--members', addresses.join()]
  return addresses.map((address, index) => {
    const name = `node-${index}`
    const files = { directory: join(root, name), logFile: join(root, `${name}.log`) }
    const plan = { name, address, port: base + index, way, flags: [], ...files }
    const node = new ChaosNode(plan, () => {})
    cleanup.add(() => node.kill())
    node.start()
    return node
  })
}
