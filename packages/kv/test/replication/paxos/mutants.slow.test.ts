import { deepTest } from '../../../../../test/tiers'
import { type Job, KeyQueue } from '../../../src/replication/paxos/proposer/key-queue'
import { PromiseLog } from '../../../src/replication/replica/promise-log'
import { Promises } from '../../../src/replication/replica/promises'
import { ModelStore } from '../repair/model-store'
import { counterFault } from './counter-run'
import { SerialWorld } from './serial-world'

/** Seeds within which each of these must be found. */
const SEEDS_MAX = 200

/** The search for a bug in these methods begins at a seed that has found it, and wraps around. */
const FIRST_SEEDS: Readonly<Record<string, number>> = { keep: 62 }

type Methods = Record<string, unknown>

const { takeBefore } = KeyQueue.prototype

const MUTANTS: readonly (readonly [string, object, string, unknown])[] = [
  ['promises are not kept over a restart', PromiseLog.prototype, 'keep', async () => {}],
  ['promises bind nobody', Promises.prototype, 'about', () => undefined],
  [
    'what was taken before a promise is not waited for',
    ModelStore.prototype,
    'sync',
    async () => {},
  ],
  ['a replica takes a promise back to an older one', Promises.prototype, 'of', () => undefined],
  [
    'a repeated operation loses the name that was set back',
    KeyQueue.prototype,
    'takeBefore',
    function (this: KeyQueue, ...given: Parameters<KeyQueue['takeBefore']>) {
      for (const job of (this as unknown as { jobs: Job[] }).jobs) job.backdated = undefined
      return takeBefore.apply(this, given)
    },
  ],
  [
    'an operation has another name in each attempt',
    SerialWorld.prototype,
    'tokenOf',
    function (this: SerialWorld) {
      return [this.newToken()]
    },
  ],
]

deepTest.each(MUTANTS)('%s: found', async (_name, on, method, mutant) => {
  const methods = on as Methods
  const original = methods[method]!
  methods[method] = mutant
  try {
    for (let tried = 0; tried < SEEDS_MAX; tried += 1) {
      const seed = 1 + (((FIRST_SEEDS[method] ?? 1) - 1 + tried) % SEEDS_MAX)
      if ((await counterFault(seed)) !== undefined) return
    }
    throw new Error(`not found in ${SEEDS_MAX} seeds`)
  } finally {
    methods[method] = original
  }
})
