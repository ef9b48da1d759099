import { ChangeList, Generation, Header, HeaderValue } from '@cassiopeia/collections'
import { ConsistencyLevel, NO_STAMP } from '@cassiopeia/protocol'
import { ElementReader } from '../../../packages/kv/src/replication/large-collections/element-reader'
import { ElementSession } from '../../../packages/kv/src/replication/large-collections/element-session'
import { ElementWriter } from '../../../packages/kv/src/replication/large-collections/element-writer'
import { GenerationMemory } from '../../../packages/kv/src/replication/large-collections/generation-memory'
import { Headers } from '../../../packages/kv/src/replication/large-collections/headers'
import { KnownElements } from '../../../packages/kv/src/replication/large-collections/known-elements'
import { SoleReplica } from '../../../packages/kv/src/replication/paxos/proposer/sole-replica'
import { TransactionKeys } from '../../../packages/kv/src/services/keys/transaction-keys'
import { type PlantedBug, replace } from './planted-bug'

// biome-ignore lint/suspicious/noExplicitAny: bugs reach into private members
type Inside = any

const RULES = ['elements', 'time-travel', 'counted-once', 'acknowledged-write-lost', 'not-applied']

function bySeeds(name: string, seedsMax: number, plant: () => () => void): PlantedBug {
  return { name, workload: 'collections', needs: [], seedsMax, rules: RULES, plant }
}

/** A schedule finds a bug sooner than seeds do. */
function byTests(name: string, plant: () => () => void): PlantedBug {
  const suites = ['packages/kv/test/replication/large-collections/schedules']
  return { rig: 'tests', name, suites, plant }
}

/** Replaces a method by one that gets the object, a call of the original, and the arguments. */
function around(
  on: { readonly prototype: object },
  name: string,
  run: (self: Inside, original: (...given: Inside[]) => Inside, ...given: Inside[]) => unknown,
): () => void {
  return replace(
    on,
    name,
    (original) =>
      function (this: unknown, ...given: unknown[]) {
        return run(this, original.bind(this), ...given)
      },
  )
}

/** Bugs in the rules of `replication/large-collections/headers.ts`. */
export const COLLECTION_BUGS: readonly PlantedBug[] = [
  byTests('elements are written before their header is decided', () =>
    around(ElementSession, 'open', (session, open, key, header) => {
      const collection = open(key, header)
      const toValue = collection.toValue.bind(collection)
      collection.toValue = (expiryMs: number) => {
        const value = toValue(expiryMs)
        session.host.writer.write(key, key.toString('latin1'), Header.decode(value.bytes))
        return value
      }
      return collection
    }),
  ),
  byTests('a change leaves the header when one replica has its cell', () =>
    around(ElementWriter, 'writeChanges', (writer, write, ...given) => {
      const real = writer.parts.partitions()
      const mutate = (partition: number, cells: Buffer[], _: number, deadlineMs: number) =>
        real.mutate(partition, cells, ConsistencyLevel.ONE, deadlineMs)
      writer.parts.partitions = () => ({ mutate })
      return write(...given)
    }),
  ),
  byTests('a node drops listed changes because their coordinator should have written them', () =>
    around(GenerationMemory, 'stateOf', (memory, _, { fields }) =>
      memory.touch(fields.generation.id, fields.latest),
    ),
  ),
  byTests('a node remembers the last written stamp, but not its generation', () =>
    around(GenerationMemory, 'touch', (_, touch, __, written) => touch('', written)),
  ),
  byTests('the cell of a change gets a new stamp', () =>
    around(ElementWriter, 'writeChanges', (writer, write, key, header) => {
      const stamp = (writer.parts.time.hybridMs() + 1).toString(16).split('.')[0].padStart(12, '0')
      const changes = new ChangeList()
      for (const each of header.changes.all())
        changes.add({ ...each, stamp: stamp + NO_STAMP.slice(12) })
      return write(key, Header.of(header.fields, changes))
    }),
  ),
  byTests("a change is stamped by its node's clock alone", () =>
    around(ElementSession, 'stampAbove', (_, stampAbove, state) => stampAbove(state, NO_STAMP)),
  ),
  byTests('new stamps for listed changes do not count as a change of the key', () =>
    around(Headers, 'shortened', (_, shortened, ...given) => {
      const effect = shortened(...given)
      return effect.next === undefined ? effect : { ...effect, isSilent: true }
    }),
  ),
  bySeeds("elements are taken from this node's replica alone", 12, () =>
    around(ElementReader, 'confirm', async (reader) => {
      reader.forget()
      return true
    }),
  ),
  byTests('elements that were read before the header are used after it', () =>
    around(GenerationMemory, 'touch', (memory, touch, id, written) => {
      const known = memory.states.get(id)?.known
      const state = touch(id, written)
      state.known = known ?? state.known
      return state
    }),
  ),
  byTests('a slice replaces known elements that were written while it was in progress', () =>
    around(KnownElements, 'load', async (_, __, slice, keep) => keep(await slice())),
  ),
  byTests('a lock is not renewed while slices arrive', () =>
    around(ElementReader, 'confirm', (_, confirm, deadlineMs) => confirm(deadlineMs)),
  ),
  {
    rig: 'tests',
    name: 'a result that was built in pages is stored although its source has changed',
    suites: ['test/sim/multi-key'],
    plant: () => around(TransactionKeys, 'versionOf', () => ''),
  },
  byTests('a read accepts cells that are newer than its header', () =>
    around(ElementSession, 'sourceFor', (_, sourceFor, ...given) => {
      const source = sourceFor(...given)
      source.reader.source.onCell = undefined
      return source
    }),
  ),
  byTests('a new collection under a deleted key continues the old generation', () =>
    around(Headers, 'newGeneration', (_, make, key, moment) => {
      const id = key.toString('latin1').slice(-16).padStart(16, '\0')
      return new Generation(make(key, moment).token, id)
    }),
  ),
  byTests('a sole replica does not write the changes that others have listed', () =>
    around(Headers, 'withCells', (_, withCells, key, value, ...rest) => {
      if (!(value instanceof HeaderValue)) return withCells(key, value, ...rest)
      const { fields, changes } = value.header
      const own = new ChangeList()
      for (const each of changes.all()) if (each.stamp === fields.latest) own.add(each)
      return withCells(key, new HeaderValue(Header.of(fields, own), value.expiryMs), ...rest)
    }),
  ),
  byTests('a sole replica writes a header and its cells in two groups', () =>
    around(SoleReplica, 'give', (_, give, [header, ...cells], sink) =>
      give([header], {
        onWritten(token: number) {
          sink.onWritten(token)
          if (cells.length > 0) void Promise.resolve().then(() => give(cells, sink))
        },
        onWriteFailed: sink.onWriteFailed.bind(sink),
      }),
    ),
  ),
]
