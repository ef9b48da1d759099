import { findOrder, type Model, type Timed } from '../../linearizable'
import { type Call, type CqlClient, inWords } from './cql-client'
import type { Stage, TableWorkload } from './stage'

/** The value of the static column, and those of the rows 1 and 2. Null stands for no row. */
type Values = readonly (string | null)[]

interface Operation extends Timed {
  readonly call: Call
  /** The values that the condition demands, by their index. */
  readonly demanded: ReadonlyMap<number, string | null>
  readonly written: ReadonlyMap<number, string | null>
  /** The values that a read or a refusal has shown. */
  readonly shown: ReadonlyMap<number, string | null>
}

const STATIC = 0
const ROWS = [1, 2]
const PARTITIONS_MAX = 3
/** A plain write may be this far ahead. A later conditional batch must still replace it. */
const AHEAD_MS = 3_000
const NOTHING: Operation['shown'] = new Map()

const MODEL: Model<string, Operation> = {
  initial: JSON.stringify([null, null, null]),
  apply(state, { demanded, written, shown, outcome }) {
    const values: Values = JSON.parse(state)
    const has = (some: Operation['shown']) => [...some].every(([at, it]) => values[at] === it)
    if (!has(shown) || has(demanded) === (outcome === 'refused')) return []
    if (outcome === 'refused') return [state]
    return [JSON.stringify(values.map((it, at) => (written.has(at) ? written.get(at) : it)))]
  },
  traitsOf: ({ written, outcome }) => ({ isRead: written.size === 0 || outcome === 'refused' }),
}

/**
 * Clients compete for two rows and a static column with conditional statements and batches, and
 * read them at SERIAL. One order of the calls on each CQL partition must explain all answers.
 */
export function conditions(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const partitions = Array.from({ length: 1 + random.below(PARTITIONS_MAX) }, (_, p) => ({
    p,
    operations: [] as Operation[],
    /** What the latest answer has shown. Conditions guess by it, so that many of them hold. */
    latest: [null, null, null] as (string | null)[],
  }))
  type Partition = (typeof partitions)[number]

  function note(partition: Partition, operation: Omit<Operation, 'begin' | 'end'>): void {
    const { call, shown, written, outcome } = operation
    partition.operations.push({ ...operation, begin: call.invokeMs, end: call.completeMs })
    for (const [at, value] of outcome === 'ok' ? [...shown, ...written] : shown) {
      partition.latest[at] = value
    }
  }

  function noteRead(partition: Partition, call: Call): void {
    if (call.outcome !== 'ok') return
    const shown = new Map([[STATIC, (call.rows[0]?.s ?? null) as string | null]])
    for (const c of ROWS) shown.set(c, (call.rows.find((it) => it.c === c)?.v ?? null) as string)
    note(partition, { call, demanded: NOTHING, written: NOTHING, shown, outcome: 'ok' })
  }

  /** Returns a statement, the index of the value that it tests, and what it writes. */
  function drawChange({ p, latest }: Partition): [string, number, Map<number, string | null>] {
    const [c, value] = [scene.pick(ROWS), stage.newValue()]
    const where = `WHERE p = ${p} AND c = ${c}`
    if (random.chance(0.35)) {
      const test = `IF s = ${latest[STATIC] && `'${latest[STATIC]}'`}`
      const statements = [
        `UPDATE conditions SET s = '${value}' WHERE p = ${p} ${test}`,
        ...ROWS.map((row) => `UPDATE conditions SET v = '${value}' WHERE p = ${p} AND c = ${row}`),
      ]
      const written = new Map([STATIC, ...ROWS].map((at) => [at, value]))
      return [`BEGIN BATCH ${statements.join('; ')} APPLY BATCH`, STATIC, written]
    }
    const test = `IF v = '${latest[c]}'`
    if (latest[c] !== null && random.chance(0.3)) {
      return [`DELETE FROM conditions ${where} ${test}`, c, new Map([[c, null]])]
    }
    if (latest[c] !== null && random.chance(0.3)) {
      const text = `UPDATE conditions SET v = v + '${value}' ${where} ${test}`
      return [text, c, new Map([[c, latest[c] + value]])]
    }
    const text =
      latest[c] === null
        ? `INSERT INTO conditions (p, c, v) VALUES (${p}, ${c}, '${value}') IF NOT EXISTS`
        : `UPDATE conditions SET v = '${value}' ${where} ${test}`
    return [text, c, new Map([[c, value]])]
  }

  async function change(client: CqlClient, partition: Partition): Promise<void> {
    const [text, at, written] = drawChange(partition)
    const demanded = new Map([[at, partition.latest[at]!]])
    const call = await client.run(text, { level: stage.drawLevel() })
    const [row] = call.rows
    if (row?.['[applied]'] === false) {
      const shown = new Map([[at, (row[at === STATIC ? 's' : 'v'] ?? null) as string | null]])
      note(partition, { call, demanded, written, shown, outcome: 'refused' })
    } else {
      const outcome = call.outcome === 'fail' ? 'failed' : call.outcome
      note(partition, { call, demanded, written, shown: NOTHING, outcome })
    }
  }

  /** In a new CQL partition, a batch replaces a plain write in a row that it does not test. */
  async function overwrite(client: CqlClient): Promise<void> {
    const p = PARTITIONS_MAX + Number(scene.unique())
    const insert = (c: number, v: string) =>
      `INSERT INTO conditions (p, c, v) VALUES (${p}, ${c}, '${v}')`
    const timestamp = BigInt(Math.floor((stage.wallMs + random.below(2) * AHEAD_MS) * 1_000))
    if ((await client.run(insert(2, stage.newValue()), { timestamp })).outcome !== 'ok') return
    const value = stage.newValue()
    const batch = await client.run(
      `BEGIN BATCH ${insert(1, value)} IF NOT EXISTS; ${insert(2, value)} APPLY BATCH`,
    )
    const { rows } = await client.run(select(p), { level: 'SERIAL' })
    if (rows.filter(({ v }) => v === value).length !== 1) return
    scene.wrong('batch-torn', `one of two rows shows ${inWords(batch)}`)
  }

  const select = (p: number) => `SELECT c, s, v FROM conditions WHERE p = ${p}`
  return {
    tables: {
      conditions:
        '(p int, c int, s text static, v text, PRIMARY KEY (p, c)) WITH gc_grace_seconds = 0',
    },
    async step(client) {
      const partition = scene.pick(partitions)
      if (random.chance(0.05)) return overwrite(client)
      // The repair of one row may copy a part of a batch that has timed out.
      if (random.chance(0.1)) await client.run(`${select(partition.p)} AND c = ${scene.pick(ROWS)}`)
      if (random.chance(0.7)) return change(client, partition)
      noteRead(partition, await client.run(select(partition.p), { level: 'SERIAL' }))
    },
    async look(client) {
      for (const partition of partitions) {
        const serial = await client.persist(select(partition.p), { level: 'SERIAL' })
        noteRead(partition, serial)
        // The SERIAL read has completed the last change, so a plain read must agree with it.
        if (serial.outcome === 'ok') noteRead(partition, await client.readAll(select(partition.p)))
      }
    },
    judge() {
      for (const { p, operations } of partitions) {
        const { verdict, order, stuck } = findOrder(operations, MODEL)
        if (verdict === 'linearizable') continue
        const last = order.slice(-3).map((it) => `${inWords(it.operation.call)}: ${it.state}`)
        const next = stuck.map((it) => `not: ${inWords(it.call)}: ${it.outcome} ${[...it.shown]}`)
        const lines = [`partition ${p} is ${verdict}`, ...last, ...next.slice(0, 5)]
        scene.wrong('linearizable', lines.join('\n    '))
      }
    },
  }
}
