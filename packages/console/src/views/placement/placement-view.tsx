import { useEffect, useMemo, useState } from 'preact/hooks'
import type { Placement, Where } from '../../api/answers'
import { askJson } from '../../api/ask'
import { escapeKey, isUnaddressable, type KeyName, showKey } from '../../api/key-name'
import { sampleKeys } from '../../api/keys'
import { inKeyspace } from '../../api/keyspace'
import { neighboursOf } from '../../charts/neighbours'
import { formatCount } from '../../format'
import { KeyspaceChoice, type KeyspaceChoiceProps, useKeyspace } from '../../parts/keyspace-choice'
import { ProblemNote } from '../../parts/problem-note'
import { useAnswer } from '../../parts/use-answer'
import type { Permits } from '../../permits'
import { MembersByAngle } from './members-by-angle'
import { type PlacedKey, StarChart } from './star-chart'

/** How many sample keys the chart shows. */
const SAMPLE_KEYS = 24
/** The key at the chart's centre while the keyspace has no keys. */
const EXAMPLE = 'example'

interface PlacementViewProps {
  readonly permits: Permits
  readonly keyspaces: KeyspaceChoiceProps
  readonly selected: KeyName | undefined
  readonly onSelect: (key: KeyName) => void
}

/** Charts where keys are stored. The partition of one key is at the centre of the chart. */
export function PlacementView({ permits, keyspaces, selected, onSelect }: PlacementViewProps) {
  const keyspace = useKeyspace()
  const [draft, setDraft] = useState(selected === undefined ? '' : showKey(selected))
  const [lit, setLit] = useState<string>()
  const placement = useAnswer((signal) => askJson<Placement>('/v1/placement', { signal }), [])
  const [prefix = ''] = permits.read
  const example = typeof prefix === 'string' ? `${prefix}${EXAMPLE}` : prefix
  const sample = useAnswer((signal) => placeSample(keyspace, example, signal), [])
  const id = selected === undefined ? undefined : escapeKey(selected)
  const found = useAnswer(
    selected === undefined ? undefined : (signal) => placeKey(keyspace, selected, signal),
    [id],
  )
  const { again } = placement
  const epoch = found.answer?.where.epoch
  // Fetch `placement` again if it and `found` come from different versions of the cluster map.
  useEffect(() => {
    if (epoch !== undefined && placement.answer !== undefined && epoch !== placement.answer.epoch) {
      again()
    }
  }, [epoch, placement.answer, again])
  const members = placement.answer?.members
  const centre = found.answer ?? sample.answer?.first
  const neighbours = useMemo(
    () =>
      members === undefined || centre === undefined ? [] : neighboursOf(members, centre.where),
    [members, centre],
  )

  const submit = (event: Event) => {
    event.preventDefault()
    if (draft !== '') onSelect(draft)
  }
  const problem = placement.problem ?? found.problem ?? sample.problem
  return (
    <>
      <h1>Placement</h1>
      <p class="lead">
        Keys and nodes have vectors of ten dimensions. A partition goes to the nodes nearest to it,
        as far as racks and an even load allow.
      </p>
      <form class="tools" onSubmit={submit}>
        <KeyspaceChoice {...keyspaces} />
        <label>
          Key
          <input
            class="key"
            data-first
            list="some-keys"
            required
            spellcheck={false}
            autocapitalize="none"
            value={draft}
            onInput={(event) => setDraft(event.currentTarget.value)}
          />
        </label>
        <datalist id="some-keys">
          {sample.answer?.keys.map(({ key }) =>
            typeof key === 'string' ? <option key={key} value={key} /> : null,
          )}
        </datalist>
        <button type="submit" class="main">
          Find
        </button>
      </form>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {centre?.key === example && sample.answer?.keys.length === 0 && (
        <p>
          There are no keys yet. This is where a key named{' '}
          <span class="key">{showKey(example)}</span> would be.
        </p>
      )}
      {centre !== undefined && members !== undefined && (
        <div class="sky">
          <figure>
            <StarChart
              centre={centre}
              members={members}
              neighbours={neighbours}
              others={sample.answer?.keys ?? []}
              lit={lit}
              onSelect={(key) => {
                setDraft(showKey(key))
                onSelect(key)
              }}
            />
            <figcaption>
              The centre is partition {formatCount(centre.where.partition)}, to which{' '}
              <span class="key">{showKey(centre.key)}</span> belongs. Solid lines lead to its
              replicas. The further from the centre, the wider the angle; the rim is at 90°. Dots
              are the vectors of nodes, diamonds are keys.
            </figcaption>
          </figure>
          <MembersByAngle neighbours={neighbours} lit={lit} onLight={setLit} />
        </div>
      )}
    </>
  )
}

async function placeKey(keyspace: string, key: KeyName, signal: AbortSignal): Promise<PlacedKey> {
  return {
    key,
    where: await askJson<Where>(inKeyspace(keyspace, `/v1/where/${escapeKey(key)}`), { signal }),
  }
}

interface Sample {
  readonly keys: readonly PlacedKey[]
  /** The chart's centre until the user names a key. */
  readonly first: PlacedKey
}

async function placeSample(
  keyspace: string,
  example: KeyName,
  signal: AbortSignal,
): Promise<Sample> {
  const names = await sampleKeys(keyspace, SAMPLE_KEYS, signal)
  const keys = await Promise.all(
    names.filter((key) => !isUnaddressable(key)).map((key) => placeKey(keyspace, key, signal)),
  )
  return { keys, first: keys[0] ?? (await placeKey(keyspace, example, signal)) }
}
