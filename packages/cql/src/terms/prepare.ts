/** Prepares terms and selectors. `expression.ts` explains the two passes. */
import { invalid } from '../common/errors'
import type { Column, Table } from '../schema'
import { quoteName, type Selector, type Term, type TypeSyntax } from '../syntax'
import {
  type BoundValue,
  type ColumnSpec,
  type CqlType,
  excerpt,
  NATIVE,
  resolveType,
  type Value,
} from '../types'
import { type Context, callDraft, type Selection } from './calls'
import {
  assign,
  type Bindings,
  constantOf,
  type Draft,
  Fit,
  ownType,
  type SelectedRow,
  typedDraft,
  typeFit,
} from './expression'
import { OPERATOR_FUNCTIONS } from './functions'
import {
  ConstantDraft,
  collectionDraft,
  markerDraft,
  NULL_DRAFT,
  recordDraft,
  tupleDraft,
} from './literals'
import type { TermScope } from './scope'
import {
  bindAs,
  cellTimeDraft,
  columnDraft,
  elementDraft,
  fieldDraft,
  sliceDraft,
} from './selectors'

/** Returns a checked, canonical value; undefined only for a marker that is not set. */
export type PreparedTerm = (bindings: Bindings) => BoundValue

/** Computes a selector over a group of rows. Without an aggregate, the first row decides. */
export interface Accumulator {
  add(row: SelectedRow): void
  result(): Value
}

export interface PreparedSelector {
  /** The name that Cassandra gives the result's column. */
  readonly name: string
  readonly type: CqlType
  readonly isAggregate: boolean
  /** The columns that the selector reads. */
  readonly columns: readonly Column[]
  /** The column, if the selector is nothing but its name. */
  readonly bareColumn: Column | undefined
  /** Must not be called for an aggregate. */
  evaluate(row: SelectedRow, bindings: Bindings): Value
  accumulate(bindings: Bindings): Accumulator
}

/** @param receiver What the term is assigned to or compared with. It also names a bare `?`. */
export function prepareTerm(term: Term, receiver: ColumnSpec, scope: TermScope): PreparedTerm {
  const { keyspace, table } = receiver
  return draftOf(term, { scope, keyspace, table, selection: undefined }).bind(receiver).evaluate
}

export function prepareSelector(
  selector: Selector,
  table: Table,
  scope: TermScope,
): PreparedSelector {
  const selection: Selection = { table, columns: new Set(), aggregates: [] }
  const context: Context = { scope, keyspace: table.keyspace, table: table.name, selection }
  const draft = draftOf(selector, context)
  const type = ownType(draft)
  const { evaluate } = bindAs(draft, type, context)
  const { aggregates } = selection
  return {
    name: draft.text(),
    type,
    isAggregate: aggregates.length > 0,
    columns: [...selection.columns],
    bareColumn: selector.kind === 'column' ? table.columnsByName.get(selector.name) : undefined,
    evaluate: (row, bindings) => evaluate(bindings, row) ?? null,
    accumulate(bindings) {
      const totals = aggregates.map(({ argument, begin }) => ({
        argument,
        total: begin(bindings.work),
      }))
      let first: SelectedRow | undefined
      return {
        add(row) {
          first ??= row
          for (const { argument, total } of totals) {
            const value = argument.evaluate(bindings, row)
            if (value) total.add(value)
          }
        },
        result() {
          const results = totals.map(({ total }) => total.result())
          return evaluate(bindings, first, results) ?? null
        },
      }
    },
  }
}

function draftOf(node: Selector, context: Context): Draft {
  const draft = (child: Selector): Draft => draftOf(child, context)
  const keyDraft = (key: Term): Draft => draftOf(key, { ...context, selection: undefined })
  const { selection } = context
  context.scope.countTerms(1)
  switch (node.kind) {
    case 'constant':
      return new ConstantDraft(node, context.scope)
    case 'null':
      return NULL_DRAFT
    case 'marker':
      return markerDraft(node, context.scope, selection !== undefined)
    case 'list':
    case 'set':
      return collectionDraft(
        node.kind,
        node.items.map(draft),
        context.scope,
        selection !== undefined,
      )
    case 'map':
      return collectionDraft('map', node.entries.flat().map(draft), context.scope)
    case 'tuple':
      return tupleDraft(node.items.map(draft))
    case 'record': {
      const fields = node.fields.map(([name, field]) => [name, draft(field)] as const)
      const items = (): Draft[] =>
        fields.flatMap(([name, x]) => [draft({ kind: 'column', name }), x])
      return recordDraft(
        fields,
        context.scope,
        selection && (() => collectionDraft('map', items(), context.scope)),
      )
    }
    case 'hint':
      return hintDraft(node.type, draft(node.of), context)
    case 'cast': {
      const of = draft(node.of)
      const { kind } = typeOf(node.type, context)
      if (selection !== undefined && ownType(of).kind === kind) return of
      return callDraft(`cast_as_${kind}`, [of], context, () => `cast(${of.text()} as ${kind})`)
    }
    case 'negation': {
      const of = draft(node.of)
      return callDraft('_negate', [of], context, () => `-${of.text()}`)
    }
    case 'operation': {
      const [left, right] = [draft(node.left), draft(node.right)]
      const text = (): string => `${left.text()} ${node.operator} ${right.text()}`
      return callDraft(OPERATOR_FUNCTIONS[node.operator], [left, right], context, text)
    }
    case 'call': {
      const { keyspace = 'system', name } = node.name
      if (keyspace !== 'system') throw invalid(`Unknown function '${keyspace}.${name}'`)
      return callDraft(name, node.args.map(draft), context)
    }
    case 'countRows': {
      const anything = typedDraft(NATIVE.blob, String, () => constantOf(Buffer.alloc(0)))
      return callDraft('count', [anything], context, () => 'count')
    }
    case 'column':
      // The parser allows columns only in selectors.
      return columnDraft(node.name, selection as Selection)
    case 'field':
      return fieldDraft(draft(node.of), node.name, context)
    case 'element':
      return elementDraft(draft(node.of), keyDraft(node.key), context)
    case 'slice': {
      const { of, from, to } = node
      return sliceDraft(draft(of), from && keyDraft(from), to && keyDraft(to), context)
    }
    default:
      return cellTimeDraft(node.kind, draft(node.of), context)
  }
}

function typeOf(syntax: TypeSyntax, { scope, keyspace }: Context): CqlType {
  return resolveType(syntax, (name) => scope.schema.userType(name.keyspace ?? keyspace, name.name))
}

function hintDraft(syntax: TypeSyntax, of: Draft, context: Context): Draft {
  const type = typeOf(syntax, context)
  const text = (): string => `(${syntaxText(syntax, context.keyspace)})${of.text()}`
  return {
    type,
    text,
    fit: (wanted) => typeFit(type, wanted),
    bind(receiver) {
      if (of.fit(type) === Fit.none) throw invalid(`Cannot cast value ${excerpt(text())}`)
      // In a term, a hint only chooses the overload; a marker has the receiver's type.
      const isDirect = context.selection === undefined && of.isMarker
      if (isDirect && typeFit(type, receiver.type) !== Fit.none) return of.bind(receiver)
      return assign(of.bind({ ...receiver, type }), type, receiver, text)
    },
  }
}

function syntaxText(syntax: TypeSyntax, keyspace: string): string {
  if (syntax.kind === 'native') return syntax.name
  if (syntax.kind === 'user') {
    return `${syntax.name.keyspace ?? keyspace}.${quoteName(syntax.name.name)}`
  }
  if (syntax.kind === 'vector') {
    return `vector<${syntaxText(syntax.parts[0], keyspace)}, ${syntax.dimensions}>`
  }
  return `${syntax.kind}<${syntax.parts.map((part) => syntaxText(part, keyspace)).join(', ')}>`
}
