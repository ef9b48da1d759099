import { CassioError, cellWithoutValue, type RepairBegin, WriteMode } from '@cassiopeia/protocol'
import type { DigestPageRequest } from '@cassiopeia/storage'
import { DigestBuilder } from '../../../../storage/src/digest/digest-builder'
import { PageBuilder } from '../../../../storage/src/digest/page-builder'
import {
  type LocalRepairParts,
  LocalRepairPeer,
} from '../../../src/replication/repair/local-repair-peer'
import { PagedComparison } from '../../../src/replication/repair/paged-comparison'
import { RepairContext } from '../../../src/replication/repair/repair-context'
import { RepairState } from '../../../src/replication/repair/repair-state'
import { CutoffVerdict, RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { AgreementWorld, type Kind } from './agreement-world'
import { ModelStore } from './model-store'

/** Seeds within which each of these must be found. */
const SEEDS_MAX = 150

/** Bugs in these methods show only in sessions of one kind. */
const KINDS: Readonly<Record<string, readonly Kind[]>> = {
  list: ['partial'],
  take: ['partial'],
}

/** The search for a bug in these methods begins at a seed that has found it, and wraps around. */
const FIRST_SEEDS: Readonly<Record<string, number>> = {
  askAll: 37,
  encode: 12,
  prepare: 5,
  sync: 20,
  verdictOn: 5,
}

type Methods = Record<string, (...args: never[]) => unknown>

/** Lets cells of one kind pass every repair cutoff. */
function ignoring(ignored: WriteMode) {
  return (verdictOn: RepairCutoffs['verdictOn']) =>
    function (
      this: RepairCutoffs,
      ...[partition, mode, stamps, at]: Parameters<RepairCutoffs['verdictOn']>
    ) {
      if (mode === ignored) return CutoffVerdict.free
      return verdictOn.call(this, partition, mode, stamps, at)
    }
}

/** Bugs in the agreement, each of which lets something come back or get lost. */
const MUTANTS: readonly (readonly [string, object, string, (original: never) => unknown])[] = [
  [
    'differing leaves are proven without copying their cells',
    PagedComparison.prototype,
    'mend',
    () => () => Promise.resolve(),
  ],
  [
    'keys with a cell above the cutoff are left out, and not listed',
    PageBuilder.prototype,
    'list',
    (list: (cell: Buffer, at: number) => void) =>
      function (this: { request: DigestPageRequest }, cell: Buffer, at: number) {
        if (this.request.scope !== 'partial' || this.request.listedLeaves) list.call(this, cell, at)
      },
  ],
  [
    'a digest begins at the last repair cutoff instead of the proof',
    LocalRepairPeer.prototype,
    'begin',
    (begin: LocalRepairPeer['begin']) =>
      async function (this: LocalRepairPeer, call: RepairBegin) {
        const { cutoffs } = (this as unknown as { parts: LocalRepairParts }).parts.local
        const provenMs = call.partitions.map((partition) => cutoffs.cutoffOf(partition))
        return { ...(await begin.call(this, call)), provenMs }
      },
  ],
  [
    'a digest lacks the value of a cell with a stamp from the client',
    DigestBuilder.prototype,
    'digestOf',
    (digestOf: (...args: unknown[]) => void) =>
      function (this: DigestBuilder, cell: Buffer, at: number, ...rest: unknown[]) {
        digestOf.call(this, cellWithoutValue(cell, at), 0, ...rest)
      },
  ],
  [
    'a page that ends within a partition is taken for its last',
    PageBuilder.prototype,
    'take',
    (take: PageBuilder['take']) =>
      function (this: PageBuilder) {
        return take.call(this, undefined)
      },
  ],
  [
    'writes pass the repair cutoff',
    RepairCutoffs.prototype,
    'verdictOn',
    ignoring(WriteMode.write),
  ],
  ['hints pass the repair cutoff', RepairCutoffs.prototype, 'verdictOn', ignoring(WriteMode.hint)],
  [
    'repairs as old as what is proven are taken',
    RepairCutoffs.prototype,
    'verdictOn',
    ignoring(WriteMode.repair),
  ],
  ['repair cutoffs are not kept', RepairState.prototype, 'encode', () => () => Buffer.alloc(4)],
  [
    'a replica that was started anew is taken for prepared',
    LocalRepairPeer.prototype,
    'prepare',
    () => () => Promise.resolve({ prepared: true }),
  ],
  [
    'digests leave out what was taken and is not visible yet',
    ModelStore.prototype,
    'sync',
    () => () => Promise.resolve(),
  ],
  [
    'a replica that does not answer is passed over',
    RepairContext.prototype,
    'askAll',
    (askAll: RepairContext['askAll']) =>
      function (this: RepairContext, ...[works, ask]: Parameters<RepairContext['askAll']>) {
        return askAll.call(this, works, (participant, mine) =>
          ask(participant, mine).catch((error) => {
            if (participant === this.own || !(error instanceof CassioError)) throw error
            for (const work of mine) {
              Object.assign(work, { others: work.others.filter((each) => each !== participant) })
            }
          }),
        )
      },
  ],
]

test.each(MUTANTS)('%s: found', async (_name, on, method, make) => {
  const methods = on as Methods
  const original = methods[method]!
  methods[method] = make(original as never) as (...args: never[]) => unknown
  try {
    for (let tried = 0; tried < SEEDS_MAX; tried += 1) {
      const seed = 1 + (((FIRST_SEEDS[method] ?? 1) - 1 + tried) % SEEDS_MAX)
      const world = new AgreementWorld(seed, KINDS[method])
      try {
        await world.run()
      } catch {
        // A session that has lost its way is as good as found.
        return
      }
      if (world.violations.length > 0) return
    }
    throw new Error(`not found in ${SEEDS_MAX} seeds`)
  } finally {
    methods[method] = original
  }
})
