import type { FaultKind } from '../faults'
import type { Plan } from '../plan'
import type { Inside } from '../tables/inside'

/**
 * A bug to be planted in the database for as long as a test runs, by replacing a method of one of its
 * classes. A rig that does not find it would not find the next real one either.
 */
interface Planted {
  readonly name: string
  /** @returns what takes the bug out again. */
  plant(): () => void
}

/** One that whole clusters show: the simulator finds it by seeds. */
export interface ClusterBug extends Planted {
  readonly rig?: 'cluster'
  /** Only seeds with these kinds of faults can show it. */
  readonly needs: readonly FaultKind[]
  /** Only clusters that begin with so many nodes can. */
  readonly nodes?: number
  /** Only such runs can: with atomic operations, transactions, CQL tables, indexes, and so on. */
  readonly kind?:
    | 'atomic'
    | 'transactions'
    | 'tables'
    | 'indexes'
    | 'rowWatches'
    | 'programs'
    | 'redisOrder'
    | 'lanes'
    | 'autopilot'
  /** Only runs with tables that have this workload alone can. */
  readonly tableWorkload?: string
  /** Only runs with datacenters can. If it needs no fault, calm ones count too. */
  readonly hasDatacenters?: boolean
  /** Only plans that pass this test can. */
  readonly fits?: (plan: Plan) => boolean
  /** Only runs with this workload of `protocols/` can. If it needs no fault, calm ones count too. */
  readonly workload?: string
  /** Seeds, of those, within which it must be found: some four times what it took. */
  readonly seedsMax: number
  /** Rules of which one must be violated. */
  readonly rules: readonly string[]
}

/** One that seeds show too seldom, or never, and why: named tests find it. */
export interface TestedBug extends Planted {
  /** 'engine': the store's own crash, lockstep and damage tests. 'tests': scenarios and unit tests. */
  readonly rig: 'engine' | 'tests'
  /** Test files, from the repository's root, without '.test.ts': a test in one of them must fail. */
  readonly suites: readonly string[]
  /** Which of their tests, as a pattern; default all. */
  readonly tests?: string
  /**
   * If given, the tests run whole, with this many times their seeds. Else they run as in the gate.
   */
  readonly seedsFactor?: number
}

export type PlantedBug = ClusterBug | TestedBug

export function isClusterBug(bug: PlantedBug): bug is ClusterBug {
  return bug.rig === undefined || bug.rig === 'cluster'
}

/** What shows when something that was acknowledged is not there any more. */
export const LOST = Object.freeze([
  'acknowledged-write-lost',
  'read-your-writes',
  'time-travel',
  'monotonic-reads',
  'resurrection',
])

// biome-ignore lint/suspicious/noExplicitAny: whatever the method takes and gives
type Method = (...args: any[]) => any

/** Replaces a method, which may be private, by one that is given the original. */
export function replace(
  on: { readonly prototype: object },
  name: string,
  make: (original: Method) => Method,
): () => void {
  return replaceIn(on.prototype, name, make)
}

/** The same for what is read like a field. */
export function replaceGetter(
  on: { readonly prototype: object },
  name: string,
  make: (original: Method) => Method,
): () => void {
  const original = Object.getOwnPropertyDescriptor(on.prototype, name)
  if (original?.get === undefined) throw new Error(`there is no ${name} to plant a bug in`)
  Object.defineProperty(on.prototype, name, { ...original, get: make(original.get) })
  return () => {
    Object.defineProperty(on.prototype, name, original)
  }
}

/** Like `replace`. The replacement gets the object, the bound original, and the arguments. */
export function around(
  on: { readonly prototype: object },
  name: string,
  make: (self: Inside, original: Inside, ...args: Inside[]) => unknown,
): PlantedBug['plant'] {
  return () =>
    replace(
      on,
      name,
      (original) =>
        function (this: unknown, ...args) {
          return make(this, original.bind(this), ...args)
        },
    )
}

/** Like `replace`, for a static one. */
export function replaceStatic(
  on: object,
  name: string,
  make: (original: Method) => Method,
): () => void {
  return replaceIn(on, name, make)
}

/** Several at once. */
export function all(...takeOuts: (() => void)[]): () => void {
  return () => {
    for (const takeOut of takeOuts) takeOut()
  }
}

function replaceIn(on: object, name: string, make: (original: Method) => Method): () => void {
  const methods = on as Record<string, Method>
  const original = methods[name]
  // A bug that is planted nowhere would be missed for the wrong reason.
  if (typeof original !== 'function')
    throw new Error(`there is no method ${name} to plant a bug in`)
  methods[name] = make(original)
  return () => {
    methods[name] = original
  }
}
