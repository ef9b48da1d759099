import { join } from 'node:path'
import ts from '@typescript/typescript6'

/** Reads a package's public API from the declaration files that the compiler wrote. */

/** A comment, taken apart. */
export interface Doc {
  readonly text: string
  /** `@param`, `@returns`, `@throws` and the like, each with all that follows its name. */
  readonly tags: readonly { readonly name: string; readonly text: string }[]
  readonly examples: readonly string[]
}

/** A function, method or property, with all its overloads. */
export interface Member {
  readonly name: string
  readonly isCall: boolean
  readonly signatures: readonly string[]
  /** The longest comment among the overloads. The others only say how they differ. */
  readonly doc: Doc
  /** Whether every overload has a comment. */
  readonly isDocumented: boolean
  /** The names of the project's types that the signatures refer to. */
  readonly uses: readonly string[]
  /** Those of `uses` in which a caller gives values: not results, nor what callbacks get. */
  readonly takes: readonly string[]
  /** The names of a call's parameters, with `?` after optional ones. */
  readonly parameters: readonly string[]
}

/** An export. `signatures` and `uses` cover what `variants` do not: its head, or all of it. */
export interface Item extends Member {
  readonly bases: readonly string[]
  /** The members of a class or interface, or those of each object in a union. */
  readonly variants: readonly (readonly Member[])[]
}

const PACKAGES = join(__dirname, '..', '..', 'packages')

/** @returns the exports of `@cassiopeia/NAME` by their names. */
export function readApi(name: string): Map<string, Item> {
  const index = join(PACKAGES, name, 'dist', 'index.d.ts')
  const program = ts.createProgram([index], {
    module: ts.ModuleKind.Node16,
    lib: ['lib.es5.d.ts'],
    types: [],
  })
  const file = program.getSourceFile(index)
  if (file === undefined) throw new Error(`${index} is missing; run: npm run build`)
  const reader = new ApiReader(program.getTypeChecker())
  return new Map(reader.exportsOf(file).map((item) => [item.name, item]))
}

class ApiReader {
  constructor(private readonly checker: ts.TypeChecker) {}

  exportsOf(file: ts.SourceFile): Item[] {
    const exports = this.checker.getExportsOfModule(this.checker.getSymbolAtLocation(file)!)
    return exports.map((symbol) => this.itemOf(symbol.name, this.declarationsOf(symbol)))
  }

  private itemOf(name: string, nodes: readonly ts.Declaration[]): Item {
    const node = nodes[0]!
    const whole = { ...this.memberOf(name, nodes), bases: [], variants: [] }
    if (ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node)) {
      const clauses = node.heritageClauses?.filter((c) => c.token === ts.SyntaxKind.ExtendsKeyword)
      const bases = clauses?.flatMap(({ types }) => [...types]) ?? []
      // An abstract base class is not exported, so its members count as those of the subclass.
      const inherited = bases.flatMap((base) => this.abstractClassMembers(base))
      const named = inherited.length > 0 ? [] : bases
      return {
        ...whole,
        signatures: [name + typeParametersOf(node)],
        uses: named.flatMap((base) => this.usesOf(base)),
        takes: named.flatMap((base) => this.usesOf(base)),
        bases: named.map(textOf),
        variants: [[...this.membersOf(node.members), ...inherited]],
      }
    }
    if (!ts.isTypeAliasDeclaration(node)) return whole
    const objects = objectsIn(node.type)
    if (objects.length === 0) return whole
    const variants = objects.map(({ members }) => this.membersOf(members))
    return { ...whole, signatures: [name + typeParametersOf(node)], variants }
  }

  private abstractClassMembers(base: ts.ExpressionWithTypeArguments): Member[] {
    const symbol = this.checker.getSymbolAtLocation(base.expression)
    return (symbol === undefined ? [] : this.declarationsOf(symbol))
      .filter(ts.isClassDeclaration)
      .filter((node) => (ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Abstract) !== 0)
      .flatMap(({ members, typeParameters = [] }) =>
        this.membersOf(members).map((member) =>
          [...typeParameters].reduce(
            (each, { name }, i) => this.withArgument(each, name.text, base.typeArguments![i]!),
            member,
          ),
        ),
      )
  }

  /** Replaces a type parameter of a base class by the type that the subclass gives for it. */
  private withArgument(member: Member, parameter: string, type: ts.TypeNode): Member {
    const word = new RegExp(`\\b${parameter}\\b`, 'g')
    const signatures = member.signatures.map((each) => each.replace(word, textOf(type)))
    if (signatures.join() === member.signatures.join()) return member
    return { ...member, signatures, uses: [...member.uses, ...this.usesOf(type)] }
  }

  private membersOf(nodes: readonly (ts.ClassElement | ts.TypeElement)[]): Member[] {
    const hidden = ts.ModifierFlags.Private | ts.ModifierFlags.Protected | ts.ModifierFlags.Static
    const byName = new Map<string, ts.Declaration[]>()
    for (const node of nodes) {
      const name = node.name?.getText() ?? 'constructor'
      if ((ts.getCombinedModifierFlags(node) & hidden) !== 0 && name !== 'fromEnv') continue
      byName.set(name, [...(byName.get(name) ?? []), node])
    }
    return [...byName].map(([name, overloads]) => this.memberOf(name, overloads))
  }

  private memberOf(name: string, nodes: readonly ts.Declaration[]): Member {
    const comments = nodes.map(commentOf)
    const last = nodes.at(-1)!
    const given = nodes.flatMap((each): readonly ts.Node[] =>
      ts.isFunctionLike(each) ? each.parameters : [each],
    )
    return {
      name,
      isCall: ts.isFunctionLike(last) && !ts.isAccessor(last),
      signatures: nodes
        .map((each) => this.signatureOf(each))
        .filter((signature, i, all) => all.indexOf(signature) === i),
      doc: parseDoc(comments.reduce((a, b) => (b.length > a.length ? b : a))),
      isDocumented: comments.every((comment) => comment !== ''),
      uses: [...new Set(nodes.flatMap((each) => this.usesOf(each)))],
      takes: given.flatMap((each) => this.usesOf(each, ts.isFunctionTypeNode)),
      parameters: ts.isFunctionLike(last) ? last.parameters.map(nameOfParameter) : [],
    }
  }

  private signatureOf(node: ts.Declaration): string {
    if (ts.isTypeAliasDeclaration(node) && /\btypeof\b/.test(node.type.getText())) {
      // The reader wants the names themselves, not the list that they come from.
      const type = this.checker.getTypeFromTypeNode(node.type)
      const parts = (type.isUnion() ? type.types : [type]).map((t) => this.checker.typeToString(t))
      return `type ${node.name.text} = ${parts.sort().join(' | ').replaceAll('"', "'")}`
    }
    const text = ts.isVariableDeclaration(node) ? `const ${textOf(node)}` : textOf(node)
    // `undefined` is the same as leaving an optional property out.
    const isOptional = ts.isPropertySignature(node) && node.questionToken !== undefined
    return isOptional ? text.replace(/: \((.*)\) \| undefined$| \| undefined$/, unwrapped) : text
  }

  private usesOf(root: ts.Node, isSkipped?: (node: ts.Node) => boolean): string[] {
    const names: string[] = []
    const visit = (node: ts.Node): void => {
      if (isSkipped?.(node)) return
      const name = referenceIn(node)
      const symbol = name && this.checker.getSymbolAtLocation(name)
      const declaration = symbol && this.declarationsOf(symbol)[0]
      const isOwn =
        declaration !== undefined &&
        !ts.isTypeParameterDeclaration(declaration) &&
        !declaration.getSourceFile().fileName.includes('/node_modules/')
      if (isOwn) names.push(ts.getNameOfDeclaration(declaration)!.getText())
      node.forEachChild(visit)
    }
    visit(root)
    return names
  }

  private declarationsOf(symbol: ts.Symbol): readonly ts.Declaration[] {
    const isAlias = (symbol.flags & ts.SymbolFlags.Alias) !== 0
    return (isAlias ? this.checker.getAliasedSymbol(symbol) : symbol).declarations ?? []
  }
}

function nameOfParameter({ name, questionToken }: ts.ParameterDeclaration): string {
  return (ts.isIdentifier(name) ? name.text : 'options') + (questionToken === undefined ? '' : '?')
}

function unwrapped(_: string, inner: string | undefined): string {
  return inner === undefined ? '' : `: ${inner}`
}

/** The name of the type that this node refers to, if it is such a reference. */
function referenceIn(node: ts.Node): ts.Node | undefined {
  if (ts.isTypeReferenceNode(node)) return node.typeName
  if (ts.isExpressionWithTypeArguments(node)) return node.expression
  return ts.isImportTypeNode(node) ? node.qualifier : undefined
}

/** The object types that a union or intersection consists of. */
function objectsIn(type: ts.TypeNode): ts.TypeLiteralNode[] {
  if (ts.isTypeLiteralNode(type)) return [type]
  if (ts.isParenthesizedTypeNode(type)) return objectsIn(type.type)
  const isCombined = ts.isUnionTypeNode(type) || ts.isIntersectionTypeNode(type)
  return isCombined ? type.types.flatMap(objectsIn) : []
}

function typeParametersOf({ typeParameters }: { typeParameters?: readonly ts.Node[] }): string {
  return typeParameters === undefined ? '' : `<${typeParameters.map(textOf).join(', ')}>`
}

/** A declaration on one line, without comments and without modifiers that tell a reader nothing. */
function textOf(node: ts.Node): string {
  return node
    .getText()
    .replaceAll(/\/\*\*[\s\S]*?\*\//g, '')
    .replaceAll(/\b(export|declare|readonly) /g, '')
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/;( }|$)/g, '$1')
}

function commentOf(node: ts.Declaration): string {
  const owner = ts.isVariableDeclaration(node) ? node.parent.parent : node
  const { text } = owner.getSourceFile()
  const range = ts.getLeadingCommentRanges(text, owner.pos)?.at(-1)
  if (range === undefined) return ''
  return text
    .slice(range.pos + '/**'.length, range.end - '*/'.length)
    .replaceAll(/^ *\* ?/gm, '')
    .trim()
}

function parseDoc(comment: string): Doc {
  const [text = '', ...parts] = comment.split(/(?:^|\s)@(?=(?:param|returns|throws|see|example)\b)/)
  const tags = parts.map((part) => {
    const name = /^\w+/.exec(part)![0]
    return { name, text: part.slice(name.length).trim() }
  })
  return {
    text: text.trim(),
    tags: tags.filter(({ name }) => name !== 'example'),
    examples: tags.filter(({ name }) => name === 'example').map((tag) => tag.text),
  }
}
