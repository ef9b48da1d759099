/** The labels of nodes, and the selector that the command, the SDK and HTTP share. Pure. */
import { invalid } from '../common/errors'
import { isObject } from '../common/plain-object'

/** Names with values that an operator gives a node, such as `{ disk: 'ssd' }`. */
export type Labels = Readonly<Record<string, string>>

/**
 * Conditions that a member must all meet, such as `'disk=ssd,rack!=r2,state=alive'`. Each is
 * `NAME=VALUE`, `NAME!=VALUE`, `NAME` (it has the label) or `!NAME` (it lacks the label). NAME is a
 * label, or `rack`, `datacenter`, `state` or `role`. An object stands for `NAME=VALUE` conditions.
 */
export type MemberSelector = string | Labels

/** Limits a node's labels, written as NAME=VALUE,…. Every node and client holds those of all. */
const LABELS_BYTES_MAX = 512
const NAME = /^[A-Za-z0-9][\w./-]{0,62}$/
const VALUE = /^[^\s,=\p{Cc}\p{Cs}]+$/u

/** The fields that a selector can name besides labels, each with its values if they are fixed. */
const FIELDS: ReadonlyMap<string, readonly string[] | undefined> = new Map([
  ['rack', undefined],
  ['datacenter', undefined],
  ['state', ['alive', 'suspected', 'unknown']],
  ['role', ['normal', 'joined', 'draining']],
])

/** Says why a value cannot be a node's labels; undefined if it can. */
export function labelsViolation(labels: unknown): string | undefined {
  if (!isObject(labels)) return "expected names with values, such as { disk: 'ssd' }"
  for (const [name, value] of Object.entries(labels)) {
    if (!NAME.test(name)) {
      const shown = JSON.stringify(name.slice(0, 64))
      return `a name is a letter or digit, and up to 62 more of these and _ . / -, not ${shown}`
    }
    if (FIELDS.has(name)) return `${name} is a field of every member: choose another name`
    if (typeof value !== 'string' || !VALUE.test(value)) {
      return `the value of ${name} must be a non-empty text without spaces, commas and =`
    }
  }
  const bytes = Buffer.byteLength(formatLabels(labels as Labels))
  if (bytes <= LABELS_BYTES_MAX) return undefined
  return `together they have ${bytes} bytes, and ${LABELS_BYTES_MAX} is the limit`
}

/** Writes labels as NAME=VALUE,…. Equal labels give the same text. */
export function formatLabels(labels: Labels = {}): string {
  const pairs = Object.entries(labels).map((pair) => pair.join('='))
  return pairs.sort().join(',')
}

interface Selectable {
  readonly rack: string
  readonly datacenter: string
  readonly state: string
  readonly role?: string
  readonly labels?: Labels
}

interface Listing {
  readonly members: readonly (Selectable & { readonly id: string })[]
  readonly machines?: readonly { readonly memberIds: readonly string[] }[]
}

interface Condition {
  readonly name: string
  /** Undefined for any value. */
  readonly value: string | undefined
  readonly isNegated: boolean
}

/** Returns a test of members. @throws CassioError CASSIO_INVALID */
export function parseSelector(selector: MemberSelector = {}): (member: Selectable) => boolean {
  const conditions = conditionsOf(selector)
  for (const { name, value } of conditions) {
    const choices = FIELDS.get(name)
    if (value === undefined || choices === undefined || choices.includes(value)) continue
    throw invalid(`${name} is one of ${choices.join(', ')}, not ${JSON.stringify(value)}`)
  }
  return ({ labels, rack, datacenter, state, role = 'normal' }) => {
    const own = new Map(Object.entries({ ...labels, rack, datacenter, state, role }))
    return conditions.every(({ name, value, isNegated }) => {
      return (value === undefined ? own.has(name) : own.get(name) === value) !== isNegated
    })
  }
}

/** Narrows a status to the selected members, and the machines that have one of them. */
export function withSelected<Status extends Listing>(
  status: Status,
  isSelected: (member: Selectable) => boolean,
): Status {
  const members = status.members.filter(isSelected)
  const ids = new Set(members.map(({ id }) => id))
  const machines = status.machines?.filter(({ memberIds }) => memberIds.some((id) => ids.has(id)))
  return { ...status, members, ...(machines && { machines }) }
}

function conditionsOf(selector: unknown): Condition[] {
  if (typeof selector === 'string') return selector.split(',').map(parseCondition)
  if (!isObject(selector)) throw invalid('a selector is a text, or an object of texts')
  return Object.entries(selector).map(([name, value]) => {
    if (typeof value === 'string') return { name, value, isNegated: false }
    throw invalid(`the selector's ${name} must be a text, as in { disk: 'ssd', rack: 'r1' }`)
  })
}

function parseCondition(text: string): Condition {
  const [left = '', value, ...more] = text.split('=').map((part) => part.trim())
  const name = left.replace(value === undefined ? /^!/ : /!$/, '').trim()
  if (NAME.test(name) && value !== '' && more.length === 0) {
    return { name, value, isNegated: name !== left }
  }
  throw invalid(
    `a condition is NAME=VALUE, NAME!=VALUE, NAME or !NAME, not ${JSON.stringify(text)}`,
  )
}
