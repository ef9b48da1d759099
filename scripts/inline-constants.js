/**
 * Replaces the numeric constants of a bundle with their values.
 *
 * esbuild turns the constants of all modules into variables of one scope, which it assigns when a
 * module is first needed. V8 must assume that such a variable changes, so it loads and checks the
 * variable at each use. This step rewrites `CELL_HEADER_BYTES` as `32`, and `WriteMode.write` as
 * `0`. A name is a constant if all of this holds:
 *
 * 1. It begins with a capital letter, and is declared at the top of the bundle.
 * 2. It is assigned once, unconditionally, when its module is initialised.
 * 3. Every other occurrence only reads it. So no inner scope declares the name again.
 * 4. Its value is arithmetic on numbers and constants, or a frozen object literal of such values.
 *
 * A value is padded to the length of the name that it replaces, so the source map stays right. A
 * constant that is read before its module is initialised has its value too, and is not undefined.
 */
const { parse } = require('acorn')

/** The children of each kind of node that are only read. Any other position rules a name out. */
const READ_CHILDREN = {
  ArrayExpression: ['elements'],
  ArrowFunctionExpression: ['body'],
  AssignmentExpression: ['right'],
  AssignmentPattern: ['right'],
  BinaryExpression: ['left', 'right'],
  CallExpression: ['arguments'],
  ConditionalExpression: ['test', 'consequent', 'alternate'],
  IfStatement: ['test'],
  LogicalExpression: ['left', 'right'],
  MemberExpression: ['object', 'property'],
  NewExpression: ['arguments'],
  PropertyDefinition: ['value'],
  ReturnStatement: ['argument'],
  SequenceExpression: ['expressions'],
  SpreadElement: ['argument'],
  SwitchCase: ['test'],
  TemplateLiteral: ['expressions'],
  VariableDeclarator: ['init'],
}

const OPERATORS = {
  '+': (a, b) => a + b,
  '-': (a, b) => a - b,
  '*': (a, b) => a * b,
  '/': (a, b) => a / b,
  '**': (a, b) => a ** b,
  '<<': (a, b) => a << b,
  '|': (a, b) => a | b,
}

/** Returns the text with its constants replaced. Each other character keeps its line and column. */
function inlineConstants(text) {
  const program = parse(text, { ecmaVersion: 'latest' })
  const { definitions, reads } = findConstants(program)
  const parts = []
  let end = 0
  for (const node of reads.sort((a, b) => a.start - b.start)) {
    const value = evaluate(node, definitions)
    if (!Number.isFinite(value) || Object.is(value, -0)) continue
    const name = text.slice(node.start, node.end)
    const literal = value < 0 ? `(${value})` : `${value}`
    if (literal.length > name.split('\n')[0].length) continue
    parts.push(text.slice(end, node.start), literal, name.slice(literal.length).replace(/./g, ' '))
    end = node.end
  }
  return parts.join('') + text.slice(end)
}

/**
 * @returns `definitions`, the expression of each name that meets rules 1 to 3, and `reads`, the
 * nodes such as `NAME` and `Name.field` that a value may replace.
 */
function findConstants(program) {
  const definitions = new Map()
  const ruledOut = new Set()
  const declared = new Set()
  /** The identifiers that declare or define a name at the top of a module. */
  const targets = new Set()
  const define = (target, value) => {
    if (target.type !== 'Identifier') return
    targets.add(target)
    if (value === null) return
    if (definitions.has(target.name)) ruledOut.add(target.name)
    definitions.set(target.name, value)
  }
  const declarations = program.body.filter(({ type }) => type === 'VariableDeclaration')
  for (const { id, init } of declarations.flatMap((each) => each.declarations)) {
    declared.add(id.name)
    define(id, init)
    for (const { left, right } of assignmentsOfModule(init)) define(left, right)
  }
  const reads = []
  walk(program, (node, parent, key, grandparent) => {
    if (isConstantName(node) && !targets.has(node) && !isPropertyName(parent, key)) {
      if (!isRead(parent, key, grandparent)) ruledOut.add(node.name)
      else if (key !== 'object') reads.push(node)
    } else if (isField(node) && key !== 'object' && isRead(parent, key, grandparent)) {
      reads.push(node)
    }
  })
  for (const name of definitions.keys()) {
    if (ruledOut.has(name) || !declared.has(name)) definitions.delete(name)
  }
  return { definitions, reads }
}

/** Returns the unconditional assignments of a module that esbuild has wrapped in `__esm`. */
function assignmentsOfModule(init) {
  if (init?.callee?.name !== '__esm') return []
  return init.arguments[0].properties[0].value.body.body
    .filter(({ type }) => type === 'ExpressionStatement')
    .flatMap(({ expression }) =>
      expression.type === 'SequenceExpression' ? expression.expressions : [expression],
    )
    .filter(({ type, operator }) => type === 'AssignmentExpression' && operator === '=')
}

function isConstantName(node) {
  return node.type === 'Identifier' && /^[A-Z]/.test(node.name)
}

function isField(node) {
  const { type, computed, object, start } = node
  // In `return(Mode).a` a value would be glued to the keyword.
  return (
    type === 'MemberExpression' && !computed && isConstantName(object) && object.start === start
  )
}

function isPropertyName(parent, key) {
  return (key === 'key' || key === 'property') && !parent.computed
}

function isRead(parent, key, grandparent) {
  if (parent.type === 'UnaryExpression') return parent.operator !== 'delete'
  if (parent.type !== 'Property') return READ_CHILDREN[parent.type]?.includes(key) === true
  return key === 'key' || (grandparent.type === 'ObjectExpression' && !parent.shorthand)
}

/**
 * Returns the number that an expression always has, or undefined.
 * @param outer The names whose definitions are being evaluated.
 */
function evaluate(node, definitions, outer = []) {
  const within = ({ name }, expression) =>
    outer.includes(name) ? undefined : evaluate(expression, definitions, [...outer, name])
  switch (node?.type) {
    case 'Literal':
      return typeof node.value === 'number' ? node.value : undefined
    case 'Identifier':
      return isConstantName(node) ? within(node, definitions.get(node.name)) : undefined
    case 'MemberExpression': {
      if (!isField(node)) return undefined
      return within(node.object, frozenField(definitions.get(node.object.name), node.property.name))
    }
    case 'UnaryExpression': {
      const value = node.operator === '-' ? evaluate(node.argument, definitions, outer) : undefined
      return value === undefined ? undefined : -value
    }
    case 'BinaryExpression': {
      const values = [node.left, node.right].map((side) => evaluate(side, definitions, outer))
      return values.includes(undefined) ? undefined : OPERATORS[node.operator]?.(...values)
    }
    default:
      return undefined
  }
}

/** Returns the expression of a field in `Object.freeze({ … })`; undefined for other definitions. */
function frozenField(definition, name) {
  const { callee, arguments: [literal] = [] } = definition ?? {}
  const isFreeze = callee?.object?.name === 'Object' && callee.property.name === 'freeze'
  if (!isFreeze || callee.computed || literal?.type !== 'ObjectExpression') return undefined
  const { properties } = literal
  if (properties.some(({ type, computed }) => type !== 'Property' || computed)) return undefined
  return properties.findLast(({ key }) => (key.name ?? key.value) === name)?.value
}

/** Calls `visit(node, parent, key, grandparent)` for each node below `parent`. */
function walk(parent, visit, grandparent) {
  for (const key in parent) {
    const children = parent[key]
    if (typeof children !== 'object') continue
    for (const node of Array.isArray(children) ? children : [children]) {
      if (typeof node?.type !== 'string') continue
      visit(node, parent, key, grandparent)
      walk(node, visit, parent)
    }
  }
}

module.exports = { inlineConstants }
