/**
 * A term or selector is prepared in two passes, because a literal or marker has no type of its own.
 *
 * 1. From the leaves up, each node of the syntax tree becomes a `Draft`, which can tell how well
 *    it fits a type. A call uses this to choose among the overloads of its function.
 * 2. From the root down, each draft is bound to its receiver, and becomes an `Expression`. Literals
 *    are serialized, markers get their types, and parts without markers or columns are computed.
 */
import { invalid } from '../common/errors'
import type { Work } from '../common/work'
import type { LiveValue, Row, RowContent } from '../rows'
import {
  type BoundValue,
  type ColumnSpec,
  type CqlType,
  checkValue,
  excerpt,
  innerTypes,
  typeText,
  type Value,
} from '../types'

/** What the terms of a statement depend on when it is executed. */
export interface Bindings {
  /** By the markers' indexes. */
  readonly values: readonly BoundValue[]
  /** The wall clock when the statement began. It decides on expiries, too. */
  readonly wallMs: number
  /** Replaces `wallMs` for expiries, if the client has sent a time of its own. */
  readonly ttlClockMs?: number | undefined
  readonly source: UniqueSource
  /** Limits the request as a whole. It may be left out for statements that no client has sent. */
  readonly work?: Work | undefined
}

export interface UniqueSource {
  /** A version 1 UUID that is later than all that this source has returned. */
  timeUuid(): Buffer
  randomUuid(): Buffer
}

/** The row that selectors are evaluated on. */
export interface SelectedRow {
  /** The values of the partition key's columns. */
  readonly key: readonly Buffer[]
  readonly statics: RowContent | undefined
  /** Undefined for a partition that has only static columns. */
  readonly row: Row | undefined
}

/**
 * @param row Undefined for a term, and for a group without rows.
 * @param totals The results of the selector's aggregates.
 */
export type Evaluate<Result = BoundValue> = (
  bindings: Bindings,
  row?: SelectedRow,
  totals?: readonly Value[],
) => Result

export interface Expression {
  readonly evaluate: Evaluate
  /** The value, if it is known without bindings and rows. */
  readonly constant?: Value
  /** For a column or a part of one: where the value is stored. It has a list for many elements. */
  readonly cells?: Evaluate<LiveValue | readonly (LiveValue | undefined)[] | undefined>
}

export const Fit = Object.freeze({ none: 0, weak: 1, exact: 2 })
export type Fit = (typeof Fit)[keyof typeof Fit]

export interface Draft {
  /** The type, if it does not depend on the receiver. */
  readonly type: CqlType | undefined
  /** The type that a literal takes if a function accepts any type. */
  readonly preferredType?: CqlType | undefined
  readonly isMarker?: boolean
  /** The number of items of a literal in brackets, which may also stand for a vector. */
  readonly listLength?: number | undefined
  /** Returns the text that Cassandra uses for this expression in the name of a result's column. */
  text(): string
  fit(type: CqlType): Fit
  /** @throws CqlError `invalid` if the draft does not fit the receiver. */
  bind(receiver: ColumnSpec): Expression
}

/** For each type, the other types whose serialized values it accepts. A blob accepts all. */
const COMPATIBLE: Readonly<Partial<Record<CqlType['kind'], readonly string[]>>> = Object.freeze({
  text: ['ascii'],
  uuid: ['timeuuid'],
  bigint: ['timestamp', 'counter'],
  counter: ['bigint'],
  varint: ['int', 'bigint', 'timestamp'],
  timestamp: ['bigint'],
  date: ['int'],
  time: ['bigint'],
})

/** How well the values of `given` fit `wanted`. Freezing does not change a serialized value. */
export function typeFit(given: CqlType, wanted: CqlType): Fit {
  if (given === wanted) return Fit.exact
  if (given.kind !== wanted.kind) {
    const isAccepted = wanted.kind === 'blob' || COMPATIBLE[wanted.kind]?.includes(given.kind)
    return isAccepted ? Fit.weak : Fit.none
  }
  if (given.kind === 'user' && wanted.kind === 'user') {
    return given.name === wanted.name && given.keyspace === wanted.keyspace ? Fit.exact : Fit.none
  }
  if (given.kind === 'vector' && wanted.kind === 'vector') {
    // The element's type decides whether elements have lengths, so a compatible one is not enough.
    const isSame = typeFit(given.element, wanted.element) === Fit.exact
    return isSame && given.dimensions === wanted.dimensions ? Fit.exact : Fit.none
  }
  const parts = innerTypes(given)
  const wantedParts = innerTypes(wanted)
  if (parts.length > wantedParts.length) return Fit.none
  const fit = worstFit(parts, (part, i) => typeFit(part, wantedParts[i] as CqlType))
  return parts.length < wantedParts.length && fit === Fit.exact ? Fit.weak : fit
}

export function worstFit<T>(items: readonly T[], fitOf: (item: T, index: number) => Fit): Fit {
  let worst: Fit = Fit.exact
  for (let i = 0; i < items.length && worst !== Fit.none; i++) {
    worst = Math.min(worst, fitOf(items[i] as T, i)) as Fit
  }
  return worst
}

export function constantOf(value: Value): Expression {
  return { evaluate: () => value, constant: value }
}

/** What constant expressions are computed with. They use none of it but `work`. */
const NO_BINDINGS = Object.freeze({ values: [], wallMs: 0 }) as unknown as Bindings

/**
 * Computes an expression from the values of others; only once, if all of them are constant.
 * @param folding Counts the work of that one computation.
 */
export function combine(
  parts: readonly Expression[],
  place: string,
  compute: (values: Value[], bindings: Bindings) => Value,
  isFoldable = true,
  folding?: Work,
): Expression {
  const evaluate: Evaluate<Value> = (bindings, row, totals) => {
    const values: Value[] = []
    for (const part of parts) {
      const value = part.evaluate(bindings, row, totals)
      if (value === undefined) throw invalid(`Invalid unset value for ${place}`)
      values.push(value)
    }
    const result = compute(values, bindings)
    bindings.work?.countBytes(result?.length ?? 0)
    return result
  }
  const isConstant = isFoldable && parts.every((part) => part.constant !== undefined)
  if (!isConstant) return { evaluate }
  return constantOf(evaluate(folding ? { ...NO_BINDINGS, work: folding } : NO_BINDINGS))
}

/** Hands the values of an expression of type `given` to a receiver that may have another type. */
export function assign(
  expression: Expression,
  given: CqlType,
  receiver: ColumnSpec,
  text: () => string,
): Expression {
  const fit = typeFit(given, receiver.type)
  if (fit === Fit.exact) return expression
  if (fit === Fit.none) {
    throw invalid(
      `Type error: cannot assign ${excerpt(text())} of type ${typeText(given)} to ` +
        `${receiver.name} of type ${typeText(receiver.type)}`,
    )
  }
  return combine([expression], receiver.name, ([value]) =>
    value ? checkValue(receiver.type, value) : null,
  )
}

/** Returns the draft of an expression whose type is known. */
export function typedDraft(type: CqlType, text: () => string, bind: () => Expression): Draft {
  return {
    type,
    text,
    fit: (wanted) => typeFit(type, wanted),
    bind: (receiver) => assign(bind(), type, receiver, text),
  }
}

/** Returns the type of a draft that has no receiver. */
export function ownType(draft: Draft): CqlType {
  if (draft.type !== undefined) return draft.type
  throw invalid(
    `Cannot infer type for term ${excerpt(draft.text())} in selection clause ` +
      '(try using a cast to force a type)',
  )
}
