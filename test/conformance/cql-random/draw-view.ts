import { hasElements, typeText } from '@cassiopeia/cql'
import { KeyedRandom } from '@cassiopeia/env'
import { drawSelect } from './draw-selects'
import { type DrawnColumn, type DrawnTable, drawTable, names } from './draw-table'
import { pick, TermWriter, times } from './draw-values'
import { WriteDrawer } from './draw-writes'
import { hexOf, type Step, selectsWrongly } from './run'

export interface DrawnView {
  readonly table: DrawnTable
  /** Its `create` makes a table of the view's form, with the name `twin`. */
  readonly view: DrawnTable
  /** A relation of the view's `WHERE`, besides `IS NOT NULL`. */
  readonly filter: string | undefined
  readonly definitions: readonly [table: Step, view: Step]
  readonly writes: readonly Step[]
  readonly selects: readonly Step[]
}

/** Draws a table, a materialized view of it, and `count` statements for each. */
export function drawView(seed: number, count: number): DrawnView {
  const random = new KeyedRandom(seed, 'cql-views')
  let table = drawTable(random, `t${seed}`)
  while (table.kind !== 'plain') table = drawTable(random, table.name)
  const view = drawForm(random, table, `v${seed}`)
  const filtered = pick(random, [...table.partitionKey, ...table.clustering])
  const relation = `${pick(random, ['>=', '<='])} ${pick(random, filtered.usual).text}`
  const filter = random.chance(0.3) ? `${filtered.name} ${relation}` : undefined
  const where = [...view.partitionKey, ...view.clustering].map(({ name }) =>
    filter && name === filtered.name ? filter : `${name} IS NOT NULL`,
  )
  const selection = view.columns.length === table.columns.length ? '*' : names(view.columns)
  const text = `CREATE MATERIALIZED VIEW ${view.name} AS SELECT ${selection} FROM ${table.name}
    WHERE ${where.join(' AND ')} ${keyText(view, '')}`
  const draw = (kind: 'write' | 'select', timestamp: number): Step[] => {
    const terms = new TermWriter(random, pick(random, [0, 1]), 0)
    const writer = new WriteDrawer(terms, table, timestamp)
    const { text, values } = terms.finish(
      kind === 'write' ? writer.draw() : drawSelect(terms, view),
    )
    if (kind === 'write' ? writer.isMishandled : selectsWrongly(view, text, [])) return []
    const canPage = !text.includes('GROUP BY') || view.clustering.length > 0
    const pageSize = canPage ? pick(random, [0, 1, 2, 5, 100]) : 0
    return [{ kind, text, values: values.map(hexOf), timestamp, pageSize, isPrepared: true }]
  }
  return {
    ...{ table, view, filter },
    definitions: [
      { kind: 'define', text: table.create[0]! },
      { kind: 'define', text },
    ],
    writes: times(count, (at) => draw('write', at + 1)).flat(),
    selects: times(count, () => draw('select', 0)).flat(),
  }
}

function drawForm(random: KeyedRandom, table: DrawnTable, name: string): DrawnTable {
  const mayBeKey = ({ type }: DrawnColumn) => !hasElements(type) && !/duration/.test(typeText(type))
  const other = table.regulars.filter(mayBeKey).slice(0, random.chance(0.8) ? 1 : 0)
  const left = [...table.partitionKey, ...table.clustering, ...other]
  const key = times(left.length, () => left.splice(random.below(left.length), 1)[0]!)
  const partitionKey = key.splice(0, pick(random, [1, 1, 2]))
  const clustering = key.map((column) => ({ ...column, isDescending: random.chance(0.4) }))
  const regulars = table.regulars.filter((column) => column !== other[0] && random.chance(0.8))
  const columns = [...partitionKey, ...clustering, ...regulars]
  const view = { ...table, name, partitionKey, clustering, regulars, columns }
  const definitions = columns.map((column) => `${column.name} ${typeText(column.type)}`)
  const create = [`CREATE TABLE twin (${definitions}, ${keyText(view, ')')}`]
  return { ...view, statics: [], indexed: [], create }
}

function keyText({ partitionKey, clustering }: DrawnTable, afterKey: string): string {
  const key = [`(${names(partitionKey)})`, ...clustering.map(({ name }) => name)]
  const order = clustering.map((one) => `${one.name} ${one.isDescending ? 'DESC' : 'ASC'}`)
  return `PRIMARY KEY (${key})${afterKey}${order[0] ? ` WITH CLUSTERING ORDER BY (${order})` : ''}`
}
