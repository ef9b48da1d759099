import {
  type Condition,
  formatKeyOperation,
  formatValue,
  type KeyOperation,
  type Request,
} from './key-operation'
import type { Model, Traits } from './model'
import { mayMake, needsOf } from './needs'
import { NUMBER, SeenTexts } from './seen-texts'

/** The value of a key; null when there is none. */
export type Value = string | null

export interface KeyModelOptions {
  /** What the key holds before the history begins. Default: nothing. */
  readonly initial?: Value
  /**
   * Looks no further than the present value: slow, but then people can see why an operation cannot follow.
   * Default: false.
   */
  readonly isLiteral?: boolean
}

/** One key, as clients see it. */
export class KeyModel implements Model<Value, KeyOperation> {
  readonly initial: Value
  private readonly texts: SeenTexts | undefined
  private readonly needs: ReadonlyMap<KeyOperation, Value>

  /** @param operations All that will be asked about. */
  constructor(operations: readonly KeyOperation[], options: KeyModelOptions = {}) {
    this.texts = options.isLiteral ? undefined : new SeenTexts(operations)
    this.initial = this.simplify(options.initial ?? null)
    this.needs = options.isLiteral ? new Map() : needsOf(operations, this.initial)
  }

  apply(state: Value, operation: KeyOperation): readonly Value[] {
    const { outcome, answer } = operation
    const needed = this.needs.get(operation)
    if (needed !== undefined && needed !== state) return []
    const next = resultOf(state, operation)
    if (outcome === 'refused') {
      return next === undefined && (answer === undefined || answer === state) ? [state] : []
    }
    // One of unknown outcome that would be refused here is as good as none.
    if (next === undefined || !isAnswered(operation, state, next)) return []
    return [this.simplify(next)]
  }

  traitsOf(operation: KeyOperation): Traits<Value> {
    const isRead = operation.verb === 'read' || operation.outcome === 'refused'
    const needs = this.needs.get(operation)
    if (operation.outcome !== 'unknown') return { isRead, needs }
    return { isRead, needs, name: this.nameOf(operation) }
  }

  mayMake(operation: KeyOperation, state: Value): boolean {
    return mayMake(operation, state)
  }

  formatOperation(operation: KeyOperation): string {
    return formatKeyOperation(operation)
  }

  formatState(state: Value): string {
    return formatValue(state)
  }

  /** What it would do, whoever asks for it and when. */
  private nameOf(operation: KeyOperation): string {
    const { verb } = operation
    const condition = 'condition' in operation ? operation.condition : undefined
    const by = 'by' in operation ? operation.by : undefined
    const value = 'value' in operation ? operation.value : ''
    const text = verb === 'append' ? this.texts?.simplifyPart(value) : this.texts?.simplify(value)
    return JSON.stringify([verb, condition, by, text ?? value])
  }

  private simplify(value: Value): Value {
    return value === null ? null : (this.texts?.simplify(value) ?? value)
  }
}

/** The value that follows, or undefined where the request is refused. */
function resultOf(state: Value, request: Request): Value | undefined {
  switch (request.verb) {
    case 'read':
      return state
    case 'write':
      return request.value
    case 'delete':
      return isMet(request.condition, state) ? null : undefined
    case 'compareAndSet':
      return isMet(request.condition, state) ? request.value : undefined
    case 'append':
      return (state ?? '') + request.value
    case 'increment':
      return NUMBER.test(state ?? '0') ? String(Number(state ?? 0) + request.by) : undefined
  }
}

function isMet(condition: Condition | undefined, state: Value): boolean {
  if (condition === undefined) return true
  if (condition === 'present') return state !== null
  return condition === 'absent' ? state === null : state === condition.equals
}

function isAnswered({ verb, answer }: KeyOperation, state: Value, next: Value): boolean {
  if (answer === undefined) return true
  if (verb === 'increment') return next === String(answer)
  return verb === 'append' ? next?.length === answer : state === answer
}
