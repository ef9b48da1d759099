import { invalid } from '../../../common/errors'
import { Work } from '../../../common/work'
import type { Table } from '../../../schema'
import { NOT_NULL, parseStatement, type SelectStatement, whereText } from '../../../syntax'
import type { TermScope } from '../../../terms'
import type { Execution } from '../../plan'
import { prepareRestrictions, type Restrictions } from '../../where/restriction'

/** Returns a view's restrictions of its table's key; undefined if it has only `IS NOT NULL`. */
export function restrictionsOfView(view: Table, scope: TermScope): Restrictions | undefined {
  const { table, stored } = view.viewOf!
  const filters = stored.where.filter(([, rest]) => rest !== NOT_NULL)
  if (filters.length === 0) return undefined
  const { statement } = parseStatement(`SELECT * FROM t WHERE ${whereText(filters)}`)
  return prepareRestrictions((statement as SelectStatement).where, table, scope, () => true)
}

/** Returns bindings that refuse the time and random numbers, with a CqlError. */
export function constantBindings(): Execution {
  const refuse = () => {
    throw invalid('its values must be constant')
  }
  const source = { timeUuid: refuse, randomUuid: refuse }
  const bindings: Partial<Execution> = { values: [], source, work: new Work() }
  return Object.defineProperty(bindings, 'wallMs', { get: refuse }) as Execution
}
