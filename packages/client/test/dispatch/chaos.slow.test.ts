import { CassioError, cellValue, MessageType } from '@cassiopeia/protocol'
import { amount, chooseSeed, replayCommand } from '../../../../test/seed'
import type { CassioClient } from '../../src'
import type { FakeNode, FakeRequest } from '../fake-node'
import { World } from '../world'

const SEEDS = amount(25)
const WRITES = 150
const TIMEOUT_MS = 1_500
/** The grace after a deadline, a tick of the queue, and a turn. */
const LATENESS_MAX_MS = 40

/** One node's work on one attempt, by the world's clock. */
interface Life {
  readonly startMs: number
  /** It may go on until here: its deadline, or its answer if that came before. */
  endMs: number
}

/** What all nodes did, by the value that was written: each write has one of its own. */
class Witness {
  readonly lives = new Map<string, Life[]>()

  constructor(
    private readonly world: World,
    private readonly random: ReturnType<World['simulation']['random']>,
  ) {}

  watch(node: FakeNode): void {
    node.script = (request) => {
      if (request.type === MessageType.CALL) return false
      if (request.type === MessageType.PUT) this.onPut(node, request)
      else if (this.random.chance(0.8)) request.answerLater(this.random.between(0.1, 80))
      return true
    }
  }

  private onPut(node: FakeNode, request: FakeRequest): void {
    const { random, world } = this
    const leftMs = request.deadlineMs - request.arrivedMs
    if (leftMs < 0) {
      request.fault(new CassioError('CASSIO_TIMEOUT', 'it came too late'))
      return
    }
    const fate = random.unit()
    if (fate < 0.1) {
      const codes = ['CASSIO_UNAVAILABLE', 'CASSIO_OVERLOADED', 'CASSIO_STALE_MAP'] as const
      request.fault(new CassioError(codes[random.below(3)]!, 'refused'))
      return
    }
    const life = { startMs: world.nowMs, endMs: world.nowMs + leftMs }
    const value = cellValue(request.cell, 0).toString()
    this.lives.set(value, [...(this.lives.get(value) ?? []), life])
    if (fate < 0.2) return
    const times = fate < 0.3 ? leftMs : random.between(0.1, 100)
    node.ports.timers.after(times, () => {
      const isLate = node.ports.clock.monotonicMs() > request.deadlineMs
      life.endMs = Math.min(life.endMs, world.nowMs)
      if (!isLate && fate >= 0.3) request.answer()
      else request.fault(new CassioError('CASSIO_TIMEOUT', '1 of 2', { applied: 'unknown' }))
    })
  }
}

async function run(seed: number): Promise<number> {
  const world = await World.make({ seed })
  const random = world.simulation.random('chaos')
  const witness = new Witness(world, random)
  for (const node of world.all) witness.watch(node)
  const client = await world.connected({ timeoutMs: TIMEOUT_MS, backoffMaxMs: 300 })
  world.simulation.setLink({ latencyMinMs: 0.1, latencyMaxMs: 10, tailProbability: 0.01 })
  let isOver = false
  const trouble = async () => {
    while (!isOver) {
      await world.simulation.sleep(random.between(20, 400))
      await befall(world, witness, random)
    }
  }
  const troubled = trouble()
  const outcomes = await world.run(Promise.all(numbers(WRITES).map((n) => write(world, client, n))))
  isOver = true
  await world.run(troubled)
  for (const name of ['n1', 'n2', 'n3']) world.process(name).resume()
  await world.run(client.disconnect())
  const livesOf = ({ value }: Outcome) => witness.lives.get(value) ?? []
  for (const [n, outcome] of outcomes.entries()) {
    check(outcome, livesOf(outcome))
    if (outcome.error !== undefined) continue
    // A write that succeeds was sent, or was merged into a later one that succeeded with it.
    const together = outcomes
      .slice(n)
      .filter(({ endMs, error }, i) => i % 7 === 0 && endMs === outcome.endMs && !error)
    expect(together.flatMap(livesOf).length).toBeGreaterThan(0)
  }
  return outcomes.filter(({ error }) => error === undefined).length
}

function numbers(count: number): number[] {
  return Array.from({ length: count }, (_, n) => n)
}

interface Outcome {
  readonly value: string
  readonly ms: number
  readonly endMs: number
  readonly error: CassioError | undefined
}

async function write(world: World, client: CassioClient, n: number): Promise<Outcome> {
  await world.simulation.sleep(n * 25)
  const value = `value-${n}`
  const startMs = world.nowMs
  const reading = client.get(`key-${n % 7}`).catch((error) => error)
  const error = await client.set(`key-${n % 7}`, value).then(
    () => undefined,
    (thrown) => thrown,
  )
  const endMs = world.nowMs
  const read = await reading
  if (read instanceof Error) expect(read).toBeInstanceOf(CassioError)
  return { value, ms: endMs - startMs, endMs, error }
}

async function befall(
  world: World,
  witness: Witness,
  random: ReturnType<World['simulation']['random']>,
): Promise<void> {
  const name = `n${1 + random.below(3)}`
  const process = world.process(name)
  const fate = random.below(4)
  if (fate === 0) {
    process.pause()
  } else if (fate === 1) {
    process.resume()
  } else if (fate === 2) {
    world.simulation.resetConnections('client', name)
  } else {
    process.resume()
    witness.watch(await world.restarted(name))
  }
}

function check({ value, ms, error }: Outcome, lives: readonly Life[]): void {
  expect(ms).toBeLessThan(TIMEOUT_MS + LATENESS_MAX_MS)
  lives.forEach((life, i) => {
    const before = lives[i - 1]
    if (before !== undefined && life.startMs < before.endMs) {
      const times = `${life.startMs} before the end of the other, ${before.endMs}`
      throw new Error(`${value}: an attempt began at ${times}`)
    }
  })
  if (error !== undefined) {
    expect(error).toBeInstanceOf(CassioError)
    // 'none' is a promise: no node has ever begun it.
    if (error.applied === 'none') expect(lives).toEqual([])
  }
}

describe('client: chaos', () => {
  it(`client: stops, resets, restarts, refusals: attempts never overlap (${SEEDS} seeds)`, async () => {
    const first = chooseSeed()
    let succeeded = 0
    for (let seed = first; seed < first + SEEDS; seed += 1) {
      try {
        succeeded += await run(seed)
      } catch (error) {
        throw new Error(`seed ${seed}: ${replayCommand(seed)}`, {
          cause: error,
        })
      }
    }
    expect(succeeded).toBeGreaterThan(SEEDS * WRITES * 0.7)
  })
})
