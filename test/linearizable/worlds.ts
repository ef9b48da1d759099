import { KeyedRandom } from '@cassiopeia/env'
import { type GivenValue, ValueKind } from '@cassiopeia/protocol'
import {
  type Call,
  partitionOfKey,
  SerialWorld,
} from '../../packages/kv/test/replication/paxos/serial-world'
import type { KeyOperation } from './key-operation'

const CRASHES = 4
const STEADY = {
  names: Array.from({ length: 40 }, (_, i) => `${i % 4 === 0 ? 'n' : 't'}${i}`),
  callers: 4,
  calls: 6,
  restMsMax: 30,
}
/** Where replicas are replaced, that is to happen between two operations. */
const MOVING = { names: neighbours(8), callers: 2, calls: 12, restMsMax: 400 }
const TIMEOUT_MS = 1_000

/** What a caller knows of a key: conditions are about that. */
type Seen = { readonly value: string; readonly stamp: string } | undefined

/**
 * The histories of some keys that several nodes change at the same time, while replicas crash, and messages are late or
 * lost. It is the code that nodes run for operations on single keys, without all that surrounds it.
 *
 * @param isMoving Replicas are replaced meanwhile, and clocks differ by seconds.
 */
export async function historiesOf(
  seed: number,
  isMoving = false,
): Promise<readonly KeyOperation[]> {
  const { names, callers: callersOfKey, calls, restMsMax } = isMoving ? MOVING : STEADY
  const clients = names.length * callersOfKey
  const world = new SerialWorld(seed, isMoving ? names : undefined)
  const { simulation, random } = world
  const operations: KeyOperation[] = []
  let order = 0

  const call = async (
    key: string,
    client: number,
    seen: Seen,
    draws: KeyedRandom,
  ): Promise<Seen> => {
    const isNumber = key.startsWith('n')
    const value = isNumber ? String((order + 1) * 1_000) : `${client}:${order}`
    const [request, command] = draw(isNumber, value, seen, draws)
    const begin = order
    order += 1
    const made = await world.call(key, command, TIMEOUT_MS)
    const end = order
    order += 1
    const { operation, now } = judge(made, request, value)
    operations.push({ ...request, key, client, begin, end, ...operation } as KeyOperation)
    return now
  }

  await simulation.run(async () => {
    await world.start()
    const callers = Array.from({ length: clients }, async (_, client) => {
      const key = names[client % names.length]!
      const draws = new KeyedRandom(seed, 'caller', String(client))
      let seen: Seen
      for (let i = 0; i < calls; i += 1) {
        await simulation.sleep(draws.below(restMsMax))
        seen = await call(key, client, seen, draws)
      }
    })
    const trouble = (async () => {
      for (let i = 0; i < CRASHES; i += 1) {
        await simulation.sleep(random.below(60))
        await world.replicas[random.below(world.replicas.length)]!.crash()
      }
    })()
    const changes = world.row?.change(() => world.steady)
    await Promise.all([...callers, trouble])
    world.steady = true
    await changes
    await simulation.sleep(3_000)
    const last = new KeyedRandom(seed, 'last')
    for (const key of new Set(operations.map((each) => each.key))) {
      await call(key, clients, undefined, Object.assign(last, { below: () => 0 }))
    }
  })
  return operations
}

/** Keys of one partition, so that a change of its replicas is soon done. */
function neighbours(count: number): readonly string[] {
  const names: string[] = []
  for (let i = 0; names.length < count; i += 1) {
    const name = `${names.length % 4 === 0 ? 'n' : 't'}${i}`
    if (names.length === 0 || partitionOfKey(name) === partitionOfKey(names[0]!)) names.push(name)
  }
  return names
}

type Request = Record<string, unknown> & { readonly verb: KeyOperation['verb'] }

function draw(
  isNumber: boolean,
  value: string,
  seen: Seen,
  draws: KeyedRandom,
): [Request, Call['command']] {
  const choice = draws.below(10)
  if (choice < 3) return [{ verb: 'read' }, { do: 'get' }]
  if (isNumber && (seen === undefined || choice < 8)) {
    return [
      { verb: 'increment', by: 1 },
      { do: 'increment', by: '1', kind: ValueKind.text },
    ]
  }
  const stored: GivenValue = { bytes: Buffer.from(value), kind: ValueKind.text, expiryMs: 0 }
  // What stands in a round for a moment only, others must not take for its result.
  if (!isNumber && choice > 7)
    return [
      { verb: 'write', value },
      { do: 'set', value: stored },
    ]
  if (seen === undefined) {
    const condition = 'absent'
    return [
      { verb: 'compareAndSet', condition, value },
      { do: 'set', value: stored, when: { isThere: false } },
    ]
  }
  const condition = { equals: seen.value }
  const when = { stamp: seen.stamp }
  if (choice === 3)
    return [
      { verb: 'delete', condition },
      { do: 'del', when },
    ]
  return [
    { verb: 'compareAndSet', condition, value },
    { do: 'set', value: stored, when },
  ]
}

/** What came of a call, as far as its client knows. */
function judge({ answer, error }: Call, { verb }: Request, value: string) {
  if (error !== undefined) {
    const outcome = error.applied === 'none' ? 'failed' : 'unknown'
    const end = outcome === 'unknown' ? { end: Number.POSITIVE_INFINITY } : {}
    return { operation: { outcome, ...end }, now: undefined }
  }
  const { applied, stamp = '', found, number } = answer!
  const text = found?.bytes.toString() ?? null
  if (verb === 'increment')
    return { operation: { outcome: 'ok', answer: Number(number) }, now: undefined }
  const now = text === null ? undefined : { value: text, stamp }
  if (verb === 'read') return { operation: { outcome: 'ok', answer: text }, now }
  if (!applied) return { operation: { outcome: 'refused', answer: text }, now }
  return { operation: { outcome: 'ok' }, now: verb === 'delete' ? undefined : { value, stamp } }
}
