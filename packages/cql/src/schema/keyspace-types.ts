import { invalid } from '../common/errors'
import type { TypeSyntax } from '../syntax'
import { type CqlType, hasElements, innerTypes, resolveType, type UserType } from '../types'
import type { StoredType, StoredUserType } from './stored'

/** How deeply a type may be nested, with its user types written out. Codecs recurse that far. */
const DEPTH_MAX = 32
/**
 * How many types a type may consist of, with its user types written out as they are in every
 * result. Without a limit, each user type could be twice as large as the previous one.
 */
const PARTS_MAX = 4096

interface Extent {
  readonly depth: number
  readonly parts: number
}

/** Resolves the stored types of one keyspace, each only once. */
export class KeyspaceTypes {
  /** Each user type comes after those that it uses. */
  readonly userTypes = new Map<string, UserType>()
  private readonly stored: ReadonlyMap<string, StoredUserType>
  private readonly extents = new Map<string, Extent>()
  private readonly resolved = new Map<string, CqlType>()
  /** The user types that are being resolved, to detect a circle. */
  private readonly open = new Set<string>()

  /** @throws CqlError `invalid` if a user type is circular, too large, or not valid. */
  constructor(
    readonly keyspace: string,
    types: readonly StoredUserType[],
  ) {
    this.stored = new Map(types.map((type) => [type.name, type]))
    for (const name of [...this.stored.keys()].sort()) this.userType(name)
  }

  resolve(stored: StoredType): CqlType {
    const key = typeof stored === 'string' ? stored : JSON.stringify(stored)
    let type = this.resolved.get(key)
    if (type === undefined) {
      checkExtent(this.extentOf(stored))
      type = resolveType(syntaxOf(stored), ({ name }) => this.userType(name))
      this.resolved.set(key, type)
    }
    return type
  }

  /** Converts a type of a statement. `resolve` tells whether it is valid. */
  store(syntax: TypeSyntax, depth = 1): StoredType {
    checkExtent({ depth, parts: 1 })
    if (syntax.kind === 'native') return syntax.name
    if (syntax.kind === 'vector') {
      return ['vector', this.store(syntax.parts[0], depth + 1), syntax.dimensions]
    }
    if (syntax.kind !== 'user') {
      return [syntax.kind, ...syntax.parts.map((part) => this.store(part, depth + 1))]
    }
    const { keyspace = this.keyspace, name } = syntax.name
    if (keyspace === this.keyspace) return ['user', name]
    throw invalid(
      `Statement on keyspace ${this.keyspace} cannot refer to a user type in keyspace ` +
        `${keyspace}; user types can only be used in the keyspace they are defined in`,
    )
  }

  private userType(name: string): UserType {
    const known = this.userTypes.get(name)
    if (known !== undefined) return known
    const { keyspace, open } = this
    const fields = this.stored.get(name)?.fields
    if (fields === undefined) throw invalid(`Unknown type ${keyspace}.${name}`)
    if (open.has(name)) throw invalid(`The type ${name} would have a circular reference`)
    checkExtent({ depth: open.size, parts: 1 })
    open.add(name)
    const extent = this.extentOfAll(fields.map(([, type]) => type))
    checkExtent(extent)
    const parts = fields.map(([, type]) => this.resolve(type))
    open.delete(name)
    const fieldNames = fields.map(([field]) => field)
    const type: UserType = { kind: 'user', keyspace, name, fieldNames, parts, isFrozen: false }
    this.extents.set(name, extent)
    this.userTypes.set(name, type)
    return type
  }

  private extentOf(stored: StoredType): Extent {
    if (typeof stored === 'string') return { depth: 1, parts: 1 }
    if (stored[0] === 'frozen') return this.extentOf(stored[1]!)
    if (stored[0] === 'vector') return this.extentOfAll([stored[1]])
    if (stored[0] !== 'user') return this.extentOfAll(stored.slice(1))
    this.userType(stored[1])
    return this.extents.get(stored[1])!
  }

  extentOfAll(types: readonly StoredType[]): Extent {
    let depth = 0
    let parts = 0
    for (const type of types) {
      const extent = this.extentOf(type)
      depth = Math.max(depth, extent.depth)
      parts += extent.parts
    }
    return { depth: depth + 1, parts: parts + 1 }
  }
}

/** Whether the type, or any type within it, passes the test. */
export function containsType(type: CqlType, test: (type: CqlType) => boolean): boolean {
  return test(type) || innerTypes(type).some((inner) => containsType(inner, test))
}

/**
 * Compares the types of one schema with those of another. Each user type is compared only once,
 * however many columns and other types contain it.
 */
export class TypeComparer {
  private readonly userTypes = new Map<readonly CqlType[], boolean>()

  isSame(a: CqlType, b: CqlType): boolean {
    if (a === b) return true
    if (a.kind !== b.kind || hasElements(a) !== hasElements(b)) return false
    if (a.kind === 'vector' && b.kind === 'vector' && a.dimensions !== b.dimensions) return false
    if (a.kind !== 'user' || b.kind !== 'user') return this.areSame(innerTypes(a), innerTypes(b))
    if (a.name !== b.name || a.keyspace !== b.keyspace) return false
    const isSame =
      this.userTypes.get(a.parts) ??
      (this.areSame(a.parts, b.parts) &&
        a.fieldNames.every((name, at) => name === b.fieldNames[at]))
    this.userTypes.set(a.parts, isSame)
    return isSame
  }

  private areSame(a: readonly CqlType[], b: readonly CqlType[]): boolean {
    return a.length === b.length && a.every((type, at) => this.isSame(type, b[at]!))
  }
}

/** Whether a stored type names this user type itself, and not only through another user type. */
export function namesUserType(type: StoredType, name: string): boolean {
  if (typeof type === 'string') return false
  if (type[0] === 'user') return type[1] === name
  if (type[0] === 'vector') return namesUserType(type[1], name)
  return type.slice(1).some((part) => namesUserType(part, name))
}

function syntaxOf(stored: StoredType): TypeSyntax {
  if (typeof stored === 'string') return { kind: 'native', name: stored }
  if (stored[0] === 'user') return { kind: 'user', name: { keyspace: undefined, name: stored[1] } }
  if (stored[0] === 'vector') {
    return { kind: 'vector', parts: [syntaxOf(stored[1])], dimensions: stored[2] }
  }
  return { kind: stored[0], parts: stored.slice(1).map(syntaxOf) }
}

function checkExtent({ depth, parts }: Extent): void {
  if (depth > DEPTH_MAX) throw invalid(`A type may be nested at most ${DEPTH_MAX} levels deep.`)
  if (parts > PARTS_MAX) {
    throw invalid(`A type may have at most ${PARTS_MAX} parts, with those of its user types.`)
  }
}
