import { type Table, tokenOf } from '@cassiopeia/cql'
import { FAR_CLOCKS_MS, SKEW_MAX_MS } from '../faults'
import { type Call, type CqlClient, inWords } from './cql-client'
import { WILD_CLOCKS } from './draw-tables'
import { type Fact, intOf, RowLedger } from './row-ledger'
import { type Aim, drawStatement, MAP_KEYS, ROWS } from './row-statements'
import type { Stage, TableWorkload } from './stage'

const VALUES = 'a, writetime(a) AS ta, b, writetime(b) AS tb, m'
const COLUMNS = 'a text, b text, m map<int, text>'
/** The share of tables without clustering columns, which have a read path of their own. */
const FLAT_SHARE = 0.25
/** In few partitions, a read more often falls between two writes of a row. */
const PARTITIONS = [1, 1, 2, 2, 3, 5]
const TTL_SHARE = 0.15
const TTL_SECONDS_MAX = 12
/** A quiet row rests for this long: until its values have expired, but not until they are swept. */
const REST_MS = 3_500
const PAGE_SIZES = [1, 2, 3, 100]
/** Explicit timestamps are up to this far from the client's clock. */
const FAR_MS = 20_000
/** The shortest grace period, less twice the distance of a recent stamp from the right time. */
export const SPENT_AFTER_MS: number = 60_000 - 2 * (5_000 + FAR_CLOCKS_MS)
/** A node reads its clock once for each turn, and a clock may drift. */
const CLOCK_ERROR_MS = 300

/** The rows that a read asks for, in the order in which it must return them. */
interface Wanted {
  readonly partitions: readonly number[]
  readonly rows: readonly number[]
  readonly isScan: boolean
}

/**
 * Clients write a few rows in all shapes, with recent, old and future timestamps, with times to
 * live and in unlogged batches. They read slices, pages and ranges of tokens. `RowLedger` judges.
 *
 * The busy rows are overwritten long before a value expires. So there are also *quiet* rows, which
 * get three statements, the last with a time to live of a second, and are then only read.
 */
export function rows(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const tokenAt = (p: number) => tokenOf(intOf(p))
  const isFlat = random.chance(FLAT_SHARE)
  const [ownRows, quietCount] = isFlat ? [[0], 3] : [ROWS, 1]
  const partitions = Array.from({ length: scene.pick(PARTITIONS) + quietCount }, (_, p) => p)
  partitions.sort((a, b) => Number(tokenAt(a) - tokenAt(b)))
  const busy = partitions.slice(0, -quietCount)
  // The quiet partitions have the highest tokens, so every scan reads them.
  const quiet = partitions
    .slice(-quietCount)
    .flatMap((p) => ownRows.map((c) => ({ p, c, restsUntilMs: 0 })))
  const mayExpire = !stage.has(...WILD_CLOCKS)
  const isDescending = random.chance(0.3)
  const inOrder = isDescending ? ownRows.toReversed() : ownRows
  const select = `SELECT p, ${isFlat ? '' : 'c, s, writetime(s) AS ts, '}${VALUES} FROM rows`
  const hasGrace = random.chance(0.2)
  const used: bigint[] = []
  let known: { readonly table: Table; readonly ledger: RowLedger } | undefined

  function open(): NonNullable<typeof known> {
    if (known !== undefined) return known
    const table = stage.table('rows')
    const skewMs = stage.has('skew', 'strobe') ? 2 * SKEW_MAX_MS : 0
    const spentAfterMs = hasGrace ? Number.POSITIVE_INFINITY : SPENT_AFTER_MS
    const ledger = new RowLedger(table, {
      mustSee: (earlier, later) => stage.mustSee(earlier, later),
      wallMsAt: (nowMs) => stage.wallMsAt(nowMs),
      wrong: (rule, message) => scene.wrong(rule, message),
      clockErrorMs: CLOCK_ERROR_MS + skewMs + (stage.has('farClocks') ? FAR_CLOCKS_MS : 0),
      // If all clocks jump, any grace period may pass in a moment.
      spentAfterMs: stage.has('jump') ? Number.NEGATIVE_INFINITY : spentAfterMs,
    })
    known = { table, ledger }
    return known
  }

  /** Only a delete shares its timestamp: of other ties, one write wins as a whole. */
  function drawTimestamp(client: CqlClient, isDelete: boolean): bigint {
    const draw = used.length === 0 ? 1 : random.unit()
    if (draw < 0.1 && isDelete) return scene.pick(used)
    const farMs = draw < 0.35 ? random.between(-FAR_MS, FAR_MS / 4) : 0
    let timestamp = BigInt(Math.floor((client.wallMs + farMs) * 1_000))
    if (draw < 0.15) timestamp = scene.pick(used)
    while (used.includes(timestamp)) timestamp -= 1n
    used.push(timestamp)
    return timestamp
  }

  function drawBusyAim(): Aim {
    const ttl = mayExpire && random.chance(TTL_SHARE) ? 1 + random.below(TTL_SECONDS_MAX) : 0
    return { p: scene.pick(busy), c: scene.pick(ownRows), ttl, mayBeWide: true }
  }

  async function writeQuiet(client: CqlClient, row: (typeof quiet)[number]): Promise<void> {
    row.restsUntilMs = Number.POSITIVE_INFINITY
    for (const ttl of [0, 0, mayExpire ? 1 : 0]) {
      await write(client, [{ p: row.p, c: row.c, ttl, mayBeWide: false }])
    }
    row.restsUntilMs = scene.nowMs + REST_MS
  }

  async function write(client: CqlClient, aims: readonly Aim[]): Promise<void> {
    const { table, ledger } = open()
    const statements = aims.map((aim) => drawStatement(stage, table, aim))
    const isDelete = statements.every(({ entries }) => entries[0]!.kind === 'delete')
    const timestamp = drawTimestamp(client, isDelete)
    const texts = statements.map(({ text }) => text).join('; ')
    const text = statements.length === 1 ? texts : `BEGIN UNLOGGED BATCH ${texts} APPLY BATCH`
    const bindsLiterals = random.chance(0.5)
    const call = await client.run(text, { level: stage.drawLevel(), timestamp, bindsLiterals })
    for (const { p, target, entries } of statements) {
      ledger.noteWrite(call, { table, partitionKey: intOf(p), target, timestamp, entries })
    }
  }

  function drawRead(): Wanted & { readonly where: string; readonly values: unknown[] } {
    const p = random.chance(0.15) ? scene.pick(quiet).p : scene.pick(busy)
    if (random.chance(0.2)) {
      const above = partitions.slice(partitions.indexOf(p))
      const values = [tokenAt(p) - 1n]
      return { partitions: above, rows: inOrder, isScan: true, where: 'token(p) > ?', values }
    }
    const slice = { partitions: [p], isScan: false }
    if (isFlat) return { ...slice, rows: inOrder, where: 'p = ?', values: [p] }
    const [low, high] = random.chance(0.5) ? [scene.pick(ROWS), scene.pick(ROWS)].sort() : []
    const isReverse = random.chance(0.3)
    const sorted = isReverse ? inOrder.toReversed() : inOrder
    const order = isReverse ? ` ORDER BY c ${isDescending ? 'ASC' : 'DESC'}` : ''
    if (low === undefined) return { ...slice, rows: sorted, where: `p = ?${order}`, values: [p] }
    const within = sorted.filter((c) => c >= low && c <= high!)
    const where = `p = ? AND c >= ? AND c <= ?${order}`
    return { ...slice, rows: within, where, values: [p, low, high] }
  }

  function note(call: Call, wanted: Wanted, isWhole: boolean): void {
    if (call.outcome !== 'ok') return
    const facts: Fact[] = []
    let next = 0
    for (const p of wanted.partitions) {
      const from = next
      for (const c of wanted.rows) {
        const row = call.rows[next]
        const isHere = row?.p === p && (isFlat || row.c === c)
        if (isHere) next += 1
        facts.push(...factsOf(p, c, isHere ? row : undefined))
      }
      if (isFlat) continue
      // A partition without rows shows its static column in a row of its own.
      if (next === from && call.rows[next]?.p === p && call.rows[next]!.c === null) next += 1
      const shown = next === from && isWhole ? [undefined] : call.rows.slice(from, next)
      for (const row of shown) facts.push(factOf(p, undefined, 's', row))
    }
    if (next === call.rows.length) open().ledger.noteRead(call, facts, !wanted.isScan)
    else
      scene.wrong('row-order', `row ${next} is repeated, misplaced or unwanted: ${inWords(call)}`)
  }

  const order = `CLUSTERING ORDER BY (c ${isDescending ? 'DESC' : 'ASC'})`
  const definition = isFlat
    ? `(p int PRIMARY KEY, ${COLUMNS}) WITH`
    : `(p int, c int, s text static, ${COLUMNS}, PRIMARY KEY (p, c)) WITH ${order} AND`
  return {
    tables: { rows: `${definition} gc_grace_seconds = ${hasGrace ? 864_000 : 0}` },
    async step(client) {
      const rested = quiet.find((row) => row.restsUntilMs <= scene.nowMs)
      if (rested !== undefined) return writeQuiet(client, rested)
      if (random.chance(0.55)) {
        return write(client, Array.from({ length: random.chance(0.15) ? 3 : 1 }, drawBusyAim))
      }
      const { where, values, ...wanted } = drawRead()
      const options = { level: stage.drawLevel(), values, pageSize: scene.pick(PAGE_SIZES) }
      note(await client.run(`${select} WHERE ${where}`, options), wanted, values.length === 1)
    },
    async look(client) {
      note(await client.readAll(select), { partitions, rows: inOrder, isScan: true }, true)
    },
    judge: () => open().ledger.judge(),
  }
}

type Row = Record<string, unknown>

function factOf(p: number, c: number | undefined, column: string, row: Row | undefined): Fact {
  const value = (row?.[column] ?? undefined) as string | undefined
  const timestamp = row?.[`t${column}`] as bigint
  return { p, c, subject: { column }, found: value === undefined ? value : { value, timestamp } }
}

function factsOf(p: number, c: number, row: Row | undefined): Fact[] {
  const facts = [factOf(p, c, 'a', row), factOf(p, c, 'b', row)]
  for (const key of MAP_KEYS) {
    const value = (row?.m as Map<number, string> | null)?.get(key)
    const found = value === undefined ? value : { value }
    facts.push({ p, c, subject: { column: 'm', key }, found })
  }
  // A row that has a value tells nothing about its marker.
  if (facts.some(({ found }) => found !== undefined)) return facts
  return [...facts, { p, c, subject: {}, found: row && { value: '' } }]
}
