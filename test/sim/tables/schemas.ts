import { type Call, type CqlClient, inWords } from './cql-client'
import type { Stage, TableWorkload } from './stage'

const DEFINITION = '(p int, c int, v text, PRIMARY KEY (p, c))'
const CREATE = `CREATE TABLE IF NOT EXISTS changing ${DEFINITION}`
const ADD = 'ALTER TABLE changing ADD IF NOT EXISTS extra text'
const PARTITIONS = 4
const CHANGE_SHARE = 0.3

/** A change that removes all rows, or the values of the column `extra`. */
interface Removal {
  readonly call: Call
  readonly isOfColumn: boolean
  /** The `ADD` or `CREATE` that has followed a drop. */
  added?: Call
}

/**
 * One client truncates, drops, creates and alters a table, while the others insert rows with
 * prepared statements and read them. A row is lost only by a change that may have followed it, and
 * is not read after a change that has certainly followed it.
 */
export function schemas(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const removals: Removal[] = []
  const inserts: { readonly c: number; readonly hasExtra: boolean; readonly call: Call }[] = []
  const reads: { readonly call: Call; readonly isFinal: boolean }[] = []
  const mayBeInvalid = true

  async function changeSchema(client: CqlClient): Promise<void> {
    const [text, next] = scene.pick([
      ['TRUNCATE changing'],
      ['TRUNCATE changing'],
      ['DROP TABLE changing', CREATE],
      ['ALTER TABLE changing DROP extra', ADD],
      ['ALTER TABLE changing DROP extra', ADD],
    ])
    const call = await client.run(text!, { mayBeInvalid })
    const removal: Removal = { call, isOfColumn: next === ADD }
    removals.push(removal)
    if (call.outcome === 'ok') stage.count('cql removals')
    const following = await client.run(next ?? CREATE, { mayBeInvalid })
    if (next !== undefined) removal.added = following
  }

  /** A change is answered with a warning if some member does not have it yet. */
  const isEverywhere = ({ outcome, warnings }: Call) => outcome === 'ok' && warnings.length === 0

  /**
   * Whether a removal cannot have affected a write. All members have a drop before its `ADD`, and
   * one member of each quorum before its `CREATE`.
   */
  function precedes({ call, added, isOfColumn }: Removal, insert: Call): boolean {
    if (isEverywhere(call) && call.completeMs < insert.invokeMs) return true
    if (!isOfColumn && insert.level !== 'QUORUM' && insert.level !== 'ALL') return false
    return call.outcome === 'ok' && added?.outcome === 'ok' && added.completeMs < insert.invokeMs
  }

  function judgeRead({ call: read, isFinal }: (typeof reads)[number]) {
    const rows = new Map(read.rows.map((row) => [row.c, row]))
    for (const { c, hasExtra, call: insert } of inserts) {
      for (const isOfColumn of hasExtra ? [false, true] : [false]) {
        const isFound = isOfColumn ? Boolean(rows.get(c)?.extra) : rows.has(c)
        const what = `${isOfColumn ? 'the column' : 'the row'} of ${inWords(insert)} (${c})`
        const fitting = removals.filter((it) => isOfColumn || !it.isOfColumn)
        const calls = fitting.map(({ call }) => call)
        if (isFound && insert.outcome === 'fail') {
          return scene.wrong('failed-write-appeared', `${what} is in ${inWords(read)}`)
        }
        const removal = calls.find(
          (call) =>
            insert.outcome === 'ok' &&
            insert.completeMs < call.invokeMs &&
            call.completeMs < read.invokeMs &&
            (isFinal ? call.outcome === 'ok' : isEverywhere(call)),
        )
        if (isFound && removal !== undefined) {
          const message = `${what} is in ${inWords(read)} after ${inWords(removal)}`
          return scene.wrong('truncated-returns', message)
        }
        const mayBeRemoved = fitting.some(
          (it) =>
            it.call.outcome !== 'fail' &&
            it.call.invokeMs < read.completeMs &&
            !precedes(it, insert),
        )
        if (!isFound && !mayBeRemoved && stage.mustSee(insert, read)) {
          return scene.wrong('acknowledged-write-lost', `${what} is not in ${inWords(read)}`)
        }
      }
    }
  }

  return {
    tables: { changing: DEFINITION.replace('v text', 'v text, extra text') },
    async step(client) {
      if (client.worker === 0 && random.chance(CHANGE_SHARE)) return changeSchema(client)
      const options = { level: stage.drawLevel(), mayBeInvalid }
      if (random.chance(0.2)) {
        reads.push({ call: await client.run('SELECT * FROM changing', options), isFinal: false })
        return
      }
      const [c, hasExtra] = [Number(scene.unique()), random.chance(0.5)]
      const values = [random.below(PARTITIONS), c, stage.newValue()]
      const text = hasExtra
        ? 'INSERT INTO changing (p, c, v, extra) VALUES (?, ?, ?, ?)'
        : 'INSERT INTO changing (p, c, v) VALUES (?, ?, ?)'
      if (hasExtra) values.push(stage.newValue())
      inserts.push({ c, hasExtra, call: await client.run(text, { ...options, values }) })
    },
    async look(client) {
      await client.persist(CREATE)
      reads.push({ call: await client.readAll('SELECT * FROM changing'), isFinal: true })
    },
    judge() {
      for (const read of reads) if (read.call.outcome === 'ok') judgeRead(read)
    },
  }
}
