import { type CandidatesAnswer, PostingJudge, type Predicate } from '@cassiopeia/cql'
import { afterPrefix, cellSize, copyOf, STAMP_BYTES } from '@cassiopeia/protocol'
import { ViewReader } from '../../../packages/cql/src/plans/select/views/view-reader'
import { StagedTail } from '../../../packages/kv/src/replication/repair/staged-tail'
import { Builder } from '../../../packages/tables/src/indexes/builder'
import { Catalogue } from '../../../packages/tables/src/indexes/catalogue'
import { Cleaner } from '../../../packages/tables/src/indexes/cleaner'
import { IndexCalls } from '../../../packages/tables/src/indexes/index-calls'
import { LookUp } from '../../../packages/tables/src/indexes/look-up'
import { PostingWriter } from '../../../packages/tables/src/indexes/posting-writer'
import type { FaultKind } from '../faults'
import type { Plan } from '../plan'
import { isSmallPlan } from '../small-plan'
import { around, type PlantedBug } from './planted-bug'

const MISSED = ['index-miss', 'index-differs']

function inSeeds(rules: readonly string[], needs: FaultKind[] = [], has = (_: Plan) => true) {
  // A tuned run may switch the indexes off.
  const fits = (plan: Plan) =>
    isSmallPlan(plan) && !plan.isTuned && plan.tables!.workloads.length === 1 && has(plan)
  return { kind: 'indexes', needs, fits, seedsMax: 24, rules } as const
}

function inScenario(tests: string) {
  return {
    rig: 'tests',
    suites: ['test/sim/tables/indexes/scenarios'],
    tests,
    seedsFactor: 1,
  } as const
}

/** Until the method first waits, this method of the store does nothing. */
function skipping(on: { readonly prototype: object }, name: string, skipped: string) {
  return around(on, name, ({ parts: { store } }, original, ...args) => {
    store[skipped] = () => undefined
    const result = original(...args)
    delete store[skipped]
    return result
  })
}

/** Changes the candidates that the replicas have named. */
function withAnswers(change: (answers: CandidatesAnswer[]) => CandidatesAnswer[]) {
  return around(IndexCalls, 'ask', async (_, ask, ...args) => {
    const answers = await ask(...args)
    return answers && args[2].kind === 'candidates' ? change(answers) : answers
  })
}

const hasMinimal = (threshold: string) => (plan: Plan) => plan.thresholds![threshold] === 1

export const INDEX_BUGS: readonly PlantedBug[] = [
  {
    name: 'indexes: each replica intersects the predicates',
    ...inScenario('one matching column each'),
    plant: withAnswers((answers) =>
      answers.map((lists) => {
        const isInAll = (row: string) => lists.every((list) => list?.rows.includes(row) ?? true)
        return lists.map((list) => list && { ...list, rows: list.rows.filter(isInAll) })
      }),
    ),
  },
  {
    name: 'indexes: only one replica is asked for candidates',
    ...inScenario('one matching column each'),
    plant: withAnswers((answers) => answers.slice(0, 1)),
  },
  {
    name: 'indexes: candidates count as complete up to the end of the longest answer',
    ...inSeeds(MISSED, [], hasMinimal('indexes.budget')),
    plant: withAnswers((answers) => {
      const frontier = answers
        .flatMap((lists) => lists.map((it) => it?.frontier ?? ''))
        .sort()
        .at(-1)!
      return answers.map((lists) => lists.map((list) => list && { ...list, frontier }))
    }),
  },
  {
    name: 'indexes: a bound stays exclusive although terms are cut',
    ...inSeeds(MISSED, [], hasMinimal('indexes.term-bytes')),
    plant: around(IndexCalls, 'serve', ({ parts }, serve, call, deadlineMs) => {
      const cut = ({ index, lower, upper }: Predicate): Predicate => {
        const bytes = parts.catalogue.indexes.get(index)?.limits.termBytesMax
        if (lower === null || lower.isInclusive || !(lower.term.length > bytes))
          return { index, lower, upper }
        return {
          index,
          lower: { term: afterPrefix(lower.term.subarray(0, bytes))!, isInclusive: true },
          upper,
        }
      }
      const request = { ...call.request, predicates: call.request.predicates?.map(cut) }
      return serve({ ...call, request }, deadlineMs)
    }),
  },
  {
    name: 'indexes: look-ups skip the wildcard',
    ...inSeeds(MISSED, [], hasMinimal('indexes.terms')),
    plant: around(LookUp, 'index', (_, find, id) => {
      const index = find(id)
      return index && Object.assign(index, { hasWildcards: false })
    }),
  },
  {
    name: 'indexes: an index is used before it is built',
    ...inScenario('of a build is refused'),
    plant: around(LookUp, 'index', ({ parts, used }, _, id) => {
      used.push({ isBuilt: true })
      return parts.catalogue.indexes.get(id)
    }),
  },
  {
    name: 'indexes: no query uses postings',
    ...inSeeds(['index-unused']),
    plant: around(IndexCalls, 'ask', async (_, ask, ...args) =>
      args[2].kind === 'candidates' ? undefined : ask(...args),
    ),
  },
  {
    name: 'indexes: a node answers for a partition that it has given away',
    ...inScenario('leaves during a look-up'),
    plant: around(IndexCalls, 'check', () => {}),
  },
  {
    name: 'indexes: a look-up reads without a snapshot',
    ...inScenario('moves behind a look-up'),
    plant: skipping(LookUp, 'walk', 'view'),
  },
  {
    name: 'indexes: postings are committed after their cell',
    ...inSeeds(['posting-missing'], ['kill']),
    plant: around(PostingWriter, 'write', (writer, _, cells, at, ...rest) => {
      const cell = copyOf(cells, at, at + cellSize(cells, at))
      writer.store.write(cells, at, ...rest)
      writer.store
        .settled()
        .then(() => writer.writeFor([cell]))
        .catch(() => {})
    }),
  },
  {
    name: 'indexes: a posting has the stamp of its cell',
    ...inScenario('and returns'),
    plant: around(PostingWriter, 'post', ({ stamp }, post, ...args) => {
      stamp.fill(0)
      return post(...args)
    }),
  },
  {
    name: 'indexes: a build does not wait for pending writes',
    ...inScenario('when a build begins'),
    plant: skipping(Builder, 'begin', 'settled'),
  },
  {
    name: 'indexes: a build goes on after a refused write',
    ...inScenario('of a build is refused'),
    plant: around(PostingWriter, 'writeFor', (_, write, ...args) => write(...args).catch(() => {})),
  },
  {
    name: 'indexes: the mark "built" outlives the postings',
    ...inScenario('within a drop'),
    plant: around(Catalogue, 'drop', async ({ store }, drop, index) => {
      await store.drop([index.partition])
      await drop(index)
    }),
  },
  {
    name: 'indexes: damaged postings are not built again',
    ...inSeeds(['index-unbuilt'], ['indexDamage']),
    plant: around(Builder, 'findDamage', () => {}),
  },
  {
    name: 'indexes: the cleaner never runs',
    ...inSeeds(['postings-left'], [], hasMinimal('indexes.stride')),
    plant: around(Cleaner, 'tick', () => {}),
  },
  {
    name: 'indexes: the cleaner takes its stamp after it has read the rows',
    ...inScenario('after the cleaner has judged'),
    plant: around(PostingWriter, 'put', (_, put, partition, keys, value) =>
      put(partition, keys, value),
    ),
  },
  {
    name: 'indexes: the cleaner does not wait for pending writes',
    ...inScenario('when the cleaner begins'),
    plant: skipping(Cleaner, 'remove', 'settled'),
  },
  {
    name: 'indexes: a cell hides postings although its stamp is lower',
    ...inScenario('hides a later write'),
    plant: around(PostingJudge, 'isStale', (judge, isStale, term) => {
      judge.hider = { ...judge.hider, stamp: '\xff'.repeat(STAMP_BYTES) }
      return isStale(term)
    }),
  },
  {
    name: 'indexes: a cell hides the postings of other columns',
    ...inSeeds(MISSED),
    plant: around(PostingJudge, 'hidesColumn', () => true),
  },
  {
    name: 'indexes: ingested cells get no postings',
    ...inSeeds(
      ['posting-missing'],
      ['kill'],
      (plan) => hasMinimal('repair.whole-bytes')(plan) && plan.node.hintBytesMax === 0,
    ),
    plant: around(StagedTail, 'writePostings', (tail) => {
      tail.additions ??= tail.parts.local.postings?.additions ?? 0
    }),
  },
  {
    name: 'indexes: the cleaner removes the postings of an unfinished ingestion',
    ...inScenario('runs during an ingestion'),
    plant: around(Cleaner, 'cleanPage', ({ parts }, clean, task) => {
      parts.local.indexedIngestions = 0
      return clean(task)
    }),
  },
  {
    name: 'indexes: an ingestion ignores an index that was added meanwhile',
    ...inScenario('built during an ingestion'),
    plant: around(StagedTail, 'commit', (tail, commit) => {
      tail.additions = tail.parts.local.postings?.additions ?? 0
      return commit()
    }),
  },
  {
    name: 'indexes: a view keeps a row whose key has left the range of the read',
    ...inSeeds(['index-surplus', 'row-order']),
    plant: around(ViewReader, 'readWave', (_, read, rows, _keeps, add) =>
      read(rows, () => true, add),
    ),
  },
]
