import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'

const KEYS = ['a', 'b', 'c']
const PROGRAMS = 12

interface Box {
  n: number
}
interface Draft {
  get(key: string): Promise<unknown>
  set(key: string, value: Box): void
  del(key: string): void
}
/** @param box One object that all steps of a program share. */
type Step = (draft: Draft, key: string, other: string, box: Box) => unknown

const read = async (draft: Draft, key: string) => ((await draft.get(key)) ?? { n: 0 }) as Box

const STEPS = {
  get: async (draft, key) => ({ ...(await read(draft, key)) }),
  del: (draft, key) => draft.del(key),
  'set the shared object': (draft, key, _, box) => {
    box.n += 1
    draft.set(key, box)
  },
  transfer: async (draft, key, other) => {
    const [from, to] = [await read(draft, key), await read(draft, other)]
    from.n -= 1
    to.n += 1
    draft.set(key, from)
    draft.set(other, to)
  },
} satisfies Record<string, Step>

/** Random transactions must end alike without a schema, and with one that accepts everything. */
export const playSchemas: Workload = (seed) => {
  const pick = picker(seed, 'schemas')
  return onCluster({ seed, nodes: 3, node: { antiEntropy: false } }, async (cluster) => {
    const client = await connectSdk(cluster, 'app')
    const accept = (value: unknown) => ({ value: { ...(value as Box) } })
    const delayMs = pick([0, 5])
    const validate = pick([
      accept,
      (value: unknown) => cluster.simulation.sleep(delayMs).then(() => accept(value)),
    ])
    const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const
    const [plain, typed] = [client.withPrefix('plain/'), client.withPrefix('typed/', { schema })]
    for (let i = 0; i < PROGRAMS; i += 1) {
      const steps = [0, 1, 2, 3].map(() => [pick(namesOf(STEPS)), pick(KEYS), pick(KEYS)] as const)
      const forgotten = pick([undefined, undefined, ...KEYS])
      const program = async (draft: Draft) => {
        const box = { n: i }
        const results = []
        for (const [name, key, other] of steps)
          results.push(await STEPS[name](draft, key, other, box))
        if (forgotten !== undefined) STEPS.transfer(draft, 'never read', forgotten).catch(() => {})
        return results
      }
      const failure = ({ code }: { code: string }) => code
      const [expected, actual] = [
        [await plain.transaction(program).catch(failure), await plain.getMany(KEYS)],
        [await typed.transaction(program).catch(failure), await typed.getMany(KEYS)],
      ].map((outcome) => JSON.stringify(outcome))
      if (expected !== actual)
        return `schema-differs: ${steps.join('; ')}: ${actual}, not ${expected}`
    }
    return undefined
  })
}
