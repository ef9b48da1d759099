import type { KeyedRandom } from '@cassiopeia/env'
import type { KeyOperation, Request } from './key-operation'
import { SampleKey } from './sample-key'

export interface Shape {
  readonly clients: number
  readonly operations: number
  /** How often a client gives up waiting. */
  readonly unknown: number
  /** How often a write is not SERIAL, and so says nothing of the key. */
  readonly plain: number
  readonly verbs: readonly Request['verb'][]
  /** Values to choose from; 0: each is new. */
  readonly values: number
}

/** An operation under way. */
interface Pending {
  readonly request: Request & Pick<KeyOperation, 'isPlain'>
  readonly client: number
  readonly begin: number
  answer: Pick<KeyOperation, 'outcome' | 'answer'> | undefined
}

/** Really runs operations one after the other, at moments that only this function knows. */
export function randomHistory(random: KeyedRandom, shape: Shape): KeyOperation[] {
  const key = new SampleKey()
  const pending: (Pending | undefined)[] = Array(shape.clients).fill(undefined)
  const givenUp: Pending[] = []
  const history: KeyOperation[] = []
  let asked = 0

  const act = (operation: Pending) => {
    operation.answer = key.run(operation.request)
  }

  for (let time = 0; history.length < shape.operations; time += 1) {
    const client = random.below(shape.clients)
    const operation = pending[client]
    const late = givenUp[random.below(givenUp.length + 1)]
    if (late !== undefined && random.chance(0.05) && !late.answer) act(late)
    if (operation === undefined) {
      if (asked === shape.operations) continue
      const request = drawRequest(random, shape, key.value, asked++)
      pending[client] = { request, client, begin: time, answer: undefined }
    } else if (random.chance(shape.unknown / 2)) {
      history.push({ ...operation.request, ...timed(operation, time), outcome: 'unknown' })
      givenUp.push(operation)
      pending[client] = undefined
    } else if (operation.answer === undefined) {
      act(operation)
    } else {
      const { outcome, answer } = operation.answer
      const isSilent = operation.request.isPlain === true
      const said = isSilent ? { outcome } : { outcome, answer }
      history.push({ ...operation.request, ...timed(operation, time), ...said })
      pending[client] = undefined
    }
  }
  return history
}

function timed({ client, begin }: Pending, end: number) {
  return { key: 'key', client, begin, end }
}

function drawRequest(
  random: KeyedRandom,
  { verbs, values, plain }: Shape,
  present: string | null,
  index: number,
): Pending['request'] {
  const verb = verbs[random.below(verbs.length)]!
  const value = values === 0 ? `v${index};` : String(random.below(values))
  // Clients mostly expect what is there: else few conditions would be met.
  const equals = random.chance(0.8) && present !== null ? present : value
  const condition = ([{ equals }, { equals }, 'present', 'absent'] as const)[random.below(4)]!
  switch (verb) {
    case 'read':
      return { verb }
    case 'increment':
      return { verb, by: 1 + random.below(2) }
    case 'append':
      return { verb, value }
    case 'compareAndSet':
      return { verb, condition, value }
    case 'write':
      return { verb, value, isPlain: random.chance(plain) }
    case 'delete':
      if (random.chance(plain)) return { verb, isPlain: true }
      return random.chance(0.5) ? { verb } : { verb, condition }
  }
}
