/** The drafts of constants, markers, and the literals of types that consist of other types. */
import { invalid } from '../common/errors'
import { Work } from '../common/work'
import { type Constant, type Marker, quoteString } from '../syntax'
import {
  type ColumnSpec,
  type CqlType,
  checkValue,
  collectionValue,
  compareDecimals,
  digitsCost,
  excerpt,
  hasEmptyValue,
  integerValue,
  isCollectionType,
  itemType,
  joinCollection,
  joinParts,
  joinVector,
  NATIVE,
  type NativeType,
  parseDecimal,
  parseNative,
  parsingCost,
  typeText,
  type Value,
  type VectorType,
} from '../types'
import {
  type Bindings,
  combine,
  constantOf,
  type Draft,
  type Expression,
  Fit,
  typeFit,
  worstFit,
} from './expression'
import type { TermScope } from './scope'

/** The types that a constant of each form may have. */
const TYPES_OF_FORM: Readonly<Record<Constant['form'], readonly string[]>> = Object.freeze({
  string: ['ascii', 'text', 'inet', 'timestamp', 'date', 'time'],
  integer: [
    ...['tinyint', 'smallint', 'int', 'bigint', 'counter', 'varint', 'float', 'double', 'decimal'],
    ...['timestamp', 'date', 'time', 'duration'],
  ],
  float: ['float', 'double', 'decimal'],
  boolean: ['boolean'],
  uuid: ['uuid', 'timeuuid'],
  hex: ['blob'],
  duration: ['duration'],
})

/** As in Cassandra, null fits no counter, even in a statement that turns out to name no row. */
export const NULL_DRAFT: Draft = Object.freeze({
  type: undefined,
  text: () => 'NULL',
  fit: ({ kind }: CqlType) => (kind === 'counter' ? Fit.none : Fit.weak),
  bind({ type }: ColumnSpec) {
    if (type.kind === 'counter') throw invalid('Invalid null value for counter increment/decrement')
    return constantOf(null)
  },
})

/** A class, since a statement can have very many constants, and few need a preferred type. */
export class ConstantDraft implements Draft {
  readonly type = undefined
  #preferredType: NativeType | undefined

  constructor(
    private readonly constant: Constant,
    private readonly scope: TermScope,
  ) {
    const { form, text } = constant
    // A number counts now, because the choice of an overload may parse it before it is bound.
    if (form === 'integer' || form === 'float') scope.countCost(digitsCost(text.length))
  }

  get preferredType(): NativeType {
    this.#preferredType ??= preferredTypeOf(this.constant)
    return this.#preferredType
  }

  text(): string {
    const { form, text } = this.constant
    return form === 'string' ? quoteString(text) : text
  }

  fit({ kind }: CqlType): Fit {
    if (!TYPES_OF_FORM[this.constant.form].includes(kind)) return Fit.none
    return kind === this.preferredType.kind ? Fit.exact : Fit.weak
  }

  bind({ name, type }: ColumnSpec): Expression {
    const { form, text } = this.constant
    if (!TYPES_OF_FORM[form].includes(type.kind)) {
      throw invalid(
        `Invalid ${form.toUpperCase()} constant (${excerpt(text)}) for "${name}" of type ` +
          typeText(type),
      )
    }
    if (type.kind === 'timestamp' && text.toLowerCase() === 'now') {
      return { evaluate: ({ wallMs }) => integerValue(BigInt(Math.floor(wallMs)), 8) }
    }
    if (form === 'string') this.scope.countCost(parsingCost(type as NativeType, text))
    return constantOf(parseNative(type as NativeType, text))
  }
}

function preferredTypeOf({ form, text }: Constant): NativeType {
  switch (form) {
    case 'string':
      return Buffer.byteLength(text) === text.length ? NATIVE.ascii : NATIVE.text
    case 'integer': {
      const number = parseDecimal(text)?.unscaled ?? 0n
      if (BigInt.asIntN(32, number) === number) return NATIVE.int
      return BigInt.asIntN(64, number) === number ? NATIVE.bigint : NATIVE.varint
    }
    case 'float': {
      const exact = parseDecimal(text)
      const rounded = parseDecimal(String(Number(text)))
      const isDouble = !exact || (rounded && compareDecimals(exact, rounded) === 0)
      return isDouble ? NATIVE.double : NATIVE.decimal
    }
    case 'hex':
      return NATIVE.blob
    default:
      return NATIVE[form]
  }
}

export function markerDraft(marker: Marker, scope: TermScope, isSelected: boolean): Draft {
  const { index } = marker
  return {
    type: undefined,
    isMarker: true,
    text: () => '?',
    fit: () => Fit.weak,
    bind(receiver) {
      const { type } = receiver
      scope.declare(marker, isSelected ? { ...receiver, name: '[selection]' } : receiver)
      if (isSelected) return selectedMarker(index, type)
      return {
        evaluate(bindings) {
          const value = bindings.values[index]
          return value && checkValue(type, value, bindings.work)
        },
      }
    },
  }
}

/** A selector is evaluated for each row. Its value is checked once, and counts as a column does. */
function selectedMarker(index: number, type: CqlType): Expression {
  const checked = new WeakMap<Buffer, Buffer>()
  return {
    evaluate({ values, work }) {
      const value = values[index]
      if (!value) return value
      work?.countBytes(value.length)
      if (!checked.has(value)) checked.set(value, checkValue(type, value, work))
      return checked.get(value)
    },
  }
}

function misfit(what: string, { name, type }: ColumnSpec): Error {
  return invalid(`Invalid ${what} literal for ${name} of type ${typeText(type)}`)
}

export function listText(items: readonly Draft[]): string {
  return items.map((item) => item.text()).join(', ')
}

/**
 * @param items For a map, keys and values alternate.
 * @param isSelected A list in a selector may hold null, since any column may be null.
 */
export function collectionDraft(
  kind: 'list' | 'set' | 'map',
  items: readonly Draft[],
  scope: TermScope,
  isSelected = false,
): Draft {
  const step = kind === 'map' ? 2 : 1
  const typeBy = (typeOf: (item: Draft) => CqlType | undefined): CqlType | undefined => {
    const found: (CqlType | undefined)[] = []
    for (const [i, item] of items.entries()) found[i % step] ??= typeOf(item)
    const [key, value] = found.map((type) => type && frozen(type))
    if (kind !== 'map') return key && { kind, element: key, isFrozen: false }
    return key && value && { kind, key, value, isFrozen: false }
  }
  // `{}` is also the empty map.
  const isOfKind = (type: CqlType): boolean =>
    type.kind === kind || (kind === 'set' && type.kind === 'map' && items.length === 0)
  return {
    type: typeBy((item) => item.type),
    listLength: kind === 'list' ? items.length : undefined,
    get preferredType() {
      return typeBy((item) => item.type ?? item.preferredType)
    },
    text() {
      if (kind !== 'map') return kind === 'list' ? `[${listText(items)}]` : `{${listText(items)}}`
      const texts = items.map((item, i) => (i % 2 ? ': ' : i > 0 ? ', ' : '') + item.text())
      return `{${texts.join('')}}`
    },
    fit(type) {
      if (kind === 'list' && type.kind === 'vector' && items.length === type.dimensions) {
        return worstFit(items, (item) => item.fit(type.element))
      }
      if (!isCollectionType(type) || !isOfKind(type)) return Fit.none
      return items.length === 0 ? Fit.weak : worstFit(items, (x, i) => x.fit(itemType(type, i)))
    },
    bind(receiver) {
      const { type, name } = receiver
      if (kind === 'list' && type.kind === 'vector') return bindVector(items, type, receiver)
      if (!isCollectionType(type) || !isOfKind(type)) throw misfit(kind, receiver)
      const first = kind === 'map' ? 'key' : 'value'
      const receivers = [first, 'value'].map((role, i) => ({
        ...receiver,
        name: `${role}(${name})`,
        type: itemType(type, i),
      }))
      const parts = items.map((item, i) => item.bind(receivers[i % 2] as ColumnSpec))
      const join = (values: Value[], { work }: Bindings): Buffer => {
        if (isSelected && kind === 'list') return joinCollection(type, values)
        if (values.includes(null)) throw invalid('null is not supported inside collections')
        return collectionValue(type, values as Buffer[], work)
      }
      const folding = new Work()
      const collection = combine(parts, `an element of ${name}`, join, true, folding)
      scope.countCost(folding.cost)
      return collection
    },
  }
}

function bindVector(items: readonly Draft[], type: VectorType, receiver: ColumnSpec): Expression {
  const { name } = receiver
  if (items.length !== type.dimensions) {
    throw invalid(
      `Invalid vector literal for ${name} of type ${typeText(type)}; expected ${type.dimensions} ` +
        `elements, but given ${items.length}`,
    )
  }
  const element: ColumnSpec = { ...receiver, name: `value(${name})`, type: type.element }
  const parts = items.map((item) => item.bind(element))
  return combine(parts, `an element of ${name}`, (values) => joinVector(type, values))
}

function frozen(type: CqlType): CqlType {
  return 'isFrozen' in type ? { ...type, isFrozen: true } : type
}

/** One item in parentheses is a tuple only if its receiver is one. */
export function tupleDraft(items: readonly Draft[]): Draft {
  const only = items.length === 1 ? items[0] : undefined
  const typeOf = (parts: (CqlType | undefined)[]): CqlType | undefined => {
    if (only !== undefined || parts.includes(undefined)) return only && parts[0]
    return { kind: 'tuple', parts: (parts as CqlType[]).map(frozen) }
  }
  const isGrouping = (type: CqlType): boolean =>
    !('parts' in type) || (only?.type !== undefined && typeFit(only.type, type) === Fit.exact)
  return {
    type: typeOf(items.map((item) => item.type)),
    get preferredType() {
      return typeOf(items.map((item) => item.type ?? item.preferredType))
    },
    text: () => `(${listText(items)})`,
    fit(type) {
      if (only !== undefined && isGrouping(type)) return only.fit(type)
      if (!('parts' in type) || items.length > type.parts.length) return Fit.none
      return worstFit(items, (item, i) => item.fit(type.parts[i] as CqlType))
    },
    bind(receiver) {
      const { type, name } = receiver
      if (only !== undefined && isGrouping(type)) return only.bind(receiver)
      if (!('parts' in type) || items.length > type.parts.length) throw misfit('tuple', receiver)
      const parts = items.map((item, i) =>
        item.bind({ ...receiver, name: `${name}[${i}]`, type: type.parts[i] as CqlType }),
      )
      return combine(parts, `a tuple field of ${name}`, joinParts)
    },
  }
}

/** @param asMap In a selector, reads the names as columns, for a receiver that is a map. */
export function recordDraft(
  fields: readonly (readonly [string, Draft])[],
  scope: TermScope,
  asMap: (() => Draft) | undefined,
): Draft {
  return {
    type: undefined,
    text: () => `{${fields.map(([name, field]) => `${name}: ${field.text()}`).join(', ')}}`,
    fit(type) {
      if (type.kind === 'map' && asMap !== undefined) return asMap().fit(type)
      return type.kind === 'user' ? Fit.weak : Fit.none
    },
    bind(receiver) {
      const { type, name } = receiver
      if (type.kind === 'map' && asMap !== undefined) return asMap().bind(receiver)
      if (type.kind !== 'user') throw misfit('user type', receiver)
      // The value also gets the fields that the literal leaves out.
      scope.countTerms(Math.max(0, type.parts.length - fields.length))
      const indexes = new Map(type.fieldNames.map((field, i) => [field, i]))
      const parts = type.parts.map(() => constantOf(null))
      for (const [field, draft] of fields) {
        const i = indexes.get(field)
        if (i === undefined) {
          throw invalid(`Unknown field '${field}' in value of user defined type ${type.name}`)
        }
        const fieldType = type.parts[i] as CqlType
        const part = draft.bind({ ...receiver, name: `${name}.${field}`, type: fieldType })
        parts[i] = draft.isMarker && !type.isFrozen ? emptyIfUnset(part, fieldType) : part
      }
      return combine(parts, `a field of user defined type ${type.name}`, joinParts)
    },
  }
}

/** As in Cassandra, an unset field of a user type that is not frozen gets the empty value. */
function emptyIfUnset(marker: Expression, type: CqlType): Expression {
  return {
    evaluate(bindings) {
      const value = marker.evaluate(bindings)
      return value === undefined && hasEmptyValue(type) ? Buffer.alloc(0) : value
    },
  }
}
