import { ValueKind } from '@cassiopeia/protocol'
import { type Call, SerialWorld } from './serial-world'

const KEYS = ['a', 'b']

/** Many increment few keys, while replicas crash. @returns what is wrong with the numbers that they got. */
export async function counterFault(seed: number): Promise<string | undefined> {
  const world = new SerialWorld(seed)
  const { simulation, random } = world
  let fault: string | undefined
  await simulation.run(async () => {
    await world.start()
    const increment = { do: 'increment', by: '1', kind: ValueKind.text } as const
    const callers = KEYS.flatMap((key) =>
      Array.from({ length: 4 }, async () => {
        for (let i = 0; i < 15; i += 1) {
          await world.call(key, increment, 2_000)
          await simulation.sleep(random.below(20))
        }
      }),
    )
    const crashes = (async () => {
      for (let i = 0; i < 4; i += 1) {
        await simulation.sleep(random.below(150))
        await world.replicas[random.below(3)]!.crash()
      }
    })()
    await Promise.all([...callers, crashes])
    world.steady = true
    await simulation.sleep(5_000)
    for (const key of KEYS) {
      const { answer } = await world.call(key, { do: 'get' }, 10_000)
      const increments = world.calls.filter((each) => each.key === key && each.command.do !== 'get')
      const last = Number(answer?.found?.bytes.toString() ?? 0)
      fault ??= faultOf(increments, last)
    }
  })
  return fault
}

/** Increments by one are in order when no two have the same number, and a later one has a higher one. */
function faultOf(calls: readonly Call[], last: number): string | undefined {
  const done = calls.filter(({ answer }) => answer !== undefined)
  const numbers = done.map(({ answer }) => Number(answer!.number))
  if (new Set(numbers).size < numbers.length) return `a number twice: ${numbers.join(' ')}`
  for (const early of done) {
    for (const later of done) {
      if (early.toMs >= later.fromMs) continue
      if (Number(early.answer!.number) >= Number(later.answer!.number)) return 'numbers went back'
    }
  }
  const unknown = calls.filter(({ error }) => error?.applied === 'unknown').length
  if (last < done.length || last > done.length + unknown) {
    return `${last} after ${done.length} increments and ${unknown} unknown ones`
  }
  return undefined
}
