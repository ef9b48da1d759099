/**
 * The syntax tree of a statement. All names are normalized: a quoted name has lost its quotes, and
 * any other name is in lower case. The tree is plain data, so it can be sent to another node.
 */
import type { GivenPassword } from '@cassiopeia/protocol'

export interface QualifiedName {
  readonly keyspace: string | undefined
  readonly name: string
}

/** A type as it is written. Only the schema can tell whether a user type exists. */
export type TypeSyntax =
  /** A built-in type such as `int`. `varchar` is given as `text`. */
  | { readonly kind: 'native'; readonly name: string }
  | { readonly kind: 'user'; readonly name: QualifiedName }
  | {
      readonly kind: 'frozen' | 'list' | 'set' | 'map' | 'tuple'
      readonly parts: readonly TypeSyntax[]
    }
  | { readonly kind: 'vector'; readonly parts: readonly [TypeSyntax]; readonly dimensions: number }

export interface Constant {
  readonly kind: 'constant'
  readonly form: 'string' | 'integer' | 'float' | 'boolean' | 'uuid' | 'hex' | 'duration'
  /** As written, with its sign or `0x`. A string has lost its quotes and escapes. */
  readonly text: string
}

/** `?` or `:name`. Each occurrence has an index of its own, even if a name is repeated. */
export interface Marker {
  readonly kind: 'marker'
  readonly index: number
  readonly name: string | undefined
}

interface Parts {
  readonly term: Term
  readonly selector: Selector
}

/** The expressions that both terms and selectors may have. */
type Composite<Of extends keyof Parts> =
  /** `{}` is an empty set. In a selector `(x)` is a tuple of one item, or only parentheses. */
  | { readonly kind: 'list' | 'set' | 'tuple'; readonly items: readonly Parts[Of][] }
  | {
      readonly kind: 'map'
      readonly entries: readonly (readonly [key: Parts[Of], value: Parts[Of]])[]
    }
  /** A literal of a user type. In a selector, it may also be a map whose keys are columns. */
  | {
      readonly kind: 'record'
      readonly fields: readonly (readonly [name: string, value: Parts[Of]])[]
    }
  | { readonly kind: 'call'; readonly name: QualifiedName; readonly args: readonly Parts[Of][] }
  /** `(int) x` */
  | { readonly kind: 'hint'; readonly type: TypeSyntax; readonly of: Parts[Of] }
  /** `CAST(x AS int)` */
  | { readonly kind: 'cast'; readonly type: TypeSyntax; readonly of: Parts[Of] }
  | { readonly kind: 'negation'; readonly of: Parts[Of] }
  | {
      readonly kind: 'operation'
      readonly operator: '+' | '-' | '*' | '/' | '%'
      readonly left: Parts[Of]
      readonly right: Parts[Of]
    }

/** An expression that does not depend on a row. */
export type Term = Constant | Marker | { readonly kind: 'null' } | Composite<'term'>

/** An expression in the list of a `SELECT`, or after `GROUP BY`. */
export type Selector =
  | Constant
  | Marker
  | { readonly kind: 'null' }
  | Composite<'selector'>
  | { readonly kind: 'column'; readonly name: string }
  | { readonly kind: 'countRows' }
  | { readonly kind: 'writetime' | 'maxwritetime' | 'ttl'; readonly of: Selector }
  | { readonly kind: 'field'; readonly of: Selector; readonly name: string }
  | { readonly kind: 'element'; readonly of: Selector; readonly key: Term }
  | {
      readonly kind: 'slice'
      readonly of: Selector
      readonly from: Term | undefined
      readonly to: Term | undefined
    }

export type Operator = '=' | '<' | '<=' | '>' | '>=' | '!=' | 'CONTAINS' | 'CONTAINS KEY'

/** The right side of a relation or condition. */
export type Comparison =
  | { readonly operator: Operator; readonly value: Term }
  /** A marker stands for the whole list. */
  | { readonly operator: 'IN'; readonly values: readonly Term[] | Marker }

/** A column, or a part of it: `c`, `c[key]` or `c.field`. */
export interface ColumnPart {
  readonly column: string
  readonly key: Term | undefined
  readonly field: string | undefined
}

/** One part of a `WHERE` clause. */
export type Relation = Comparison &
  (
    | { readonly kind: 'column'; readonly column: string; readonly key: Term | undefined }
    /** `(a, b) > (1, 2)`, whose values are tuples or markers; and `token(a, b) > 1`. */
    | { readonly kind: 'tuple' | 'token'; readonly columns: readonly string[] }
  )

export interface SelectStatement {
  readonly kind: 'select'
  readonly table: QualifiedName
  readonly isJson: boolean
  readonly isDistinct: boolean
  /** Empty for `*`. */
  readonly selection: readonly { readonly selector: Selector; readonly alias: string | undefined }[]
  readonly where: readonly Relation[]
  readonly groupBy: readonly Selector[]
  readonly orderBy: readonly Ordering[]
  readonly perPartitionLimit: Term | undefined
  readonly limit: Term | undefined
  readonly allowsFiltering: boolean
}

export interface Ordering {
  readonly column: string
  readonly isDescending: boolean
  /** The vector of `ANN OF`. */
  readonly near?: Term
}

export interface Using {
  readonly timestamp: Term | undefined
  readonly ttl: Term | undefined
}

export type Conditions = 'EXISTS' | 'NOT EXISTS' | readonly (ColumnPart & Comparison)[]

interface Modification {
  readonly table: QualifiedName
  readonly using: Using
  readonly conditions: Conditions | undefined
}

export interface InsertStatement extends Modification {
  readonly kind: 'insert'
  readonly row:
    | { readonly columns: readonly string[]; readonly values: readonly Term[] }
    | { readonly json: Term; readonly omitted: 'null' | 'unset' }
}

/** 'set': `c = x`. 'add': `c = c + x`. 'subtract': `c = c - x`. 'prepend': `c = x + c`. */
export interface Assignment extends ColumnPart {
  readonly operation: 'set' | 'add' | 'subtract' | 'prepend'
  readonly value: Term
}

export interface UpdateStatement extends Modification {
  readonly kind: 'update'
  readonly assignments: readonly Assignment[]
  readonly where: readonly Relation[]
}

export interface DeleteStatement extends Modification {
  readonly kind: 'delete'
  /** Empty if whole rows are deleted. */
  readonly columns: readonly ColumnPart[]
  readonly where: readonly Relation[]
}

export type ModifyStatement = InsertStatement | UpdateStatement | DeleteStatement

export type BatchType = 'logged' | 'unlogged' | 'counter'

export interface BatchStatement {
  readonly kind: 'batch'
  readonly type: BatchType
  readonly using: Using
  readonly statements: readonly ModifyStatement[]
}

/** The options after `WITH`. Constants and bare words are given as their text. */
export type Properties = readonly (readonly [
  name: string,
  value: string | readonly (readonly [key: string, value: string])[],
])[]

export interface ColumnSyntax {
  readonly name: string
  readonly type: TypeSyntax
  /** Always false for the field of a user type. */
  readonly isStatic: boolean
}

export interface PrimaryKeySyntax {
  readonly partitionKey: readonly string[]
  readonly clustering: readonly string[]
}

/** A part of `ALTER TABLE` or `ALTER TYPE`. `isOptional`: `IF EXISTS`, or `IF NOT EXISTS`. */
export type Alteration =
  | {
      readonly kind: 'add'
      readonly isOptional: boolean
      readonly columns: readonly ColumnSyntax[]
    }
  | {
      readonly kind: 'drop'
      readonly isOptional: boolean
      readonly columns: readonly string[]
      readonly timestamp: string | undefined
    }
  | {
      readonly kind: 'rename'
      readonly isOptional: boolean
      readonly names: readonly (readonly [from: string, to: string])[]
    }
  | { readonly kind: 'retype'; readonly column: string; readonly type: TypeSyntax }
  | { readonly kind: 'options'; readonly properties: Properties }

export interface IndexTarget {
  readonly column: string
  /** Undefined for a bare column. */
  readonly part: 'values' | 'keys' | 'entries' | 'full' | undefined
}

/** A part of a view's `WHERE`: a column or a tuple of columns, and the text that follows. */
export type ViewRelation = readonly [left: string | readonly string[], rest: string]

/** `isOptional` stands for `IF NOT EXISTS` after `CREATE`, and for `IF EXISTS` elsewhere. */
export type SchemaStatement = { readonly isOptional: boolean } & (
  | {
      readonly kind: 'createKeyspace' | 'alterKeyspace'
      readonly keyspace: string
      readonly properties: Properties
    }
  | { readonly kind: 'dropKeyspace'; readonly keyspace: string }
  | {
      readonly kind: 'createTable'
      readonly name: QualifiedName
      readonly columns: readonly ColumnSyntax[]
      /** Every `PRIMARY KEY` clause. A valid statement has one. */
      readonly primaryKeys: readonly PrimaryKeySyntax[]
      readonly clusteringOrder: readonly Ordering[]
      readonly isCompact: boolean
      readonly properties: Properties
    }
  | {
      readonly kind: 'createType'
      readonly name: QualifiedName
      readonly fields: readonly ColumnSyntax[]
    }
  | {
      readonly kind: 'alterTable' | 'alterType'
      readonly name: QualifiedName
      readonly alteration: Alteration
    }
  | {
      readonly kind: 'createIndex'
      readonly name: QualifiedName | undefined
      readonly table: QualifiedName
      readonly targets: readonly IndexTarget[]
      readonly isCustom: boolean
      /** The class after `USING`. */
      readonly className: string | undefined
      readonly properties: Properties
    }
  | {
      readonly kind: 'createView'
      readonly name: QualifiedName
      readonly table: QualifiedName
      readonly selection: SelectStatement['selection']
      readonly where: readonly ViewRelation[]
      readonly primaryKey: PrimaryKeySyntax
      readonly clusteringOrder: readonly Ordering[]
      readonly properties: Properties
    }
  | { readonly kind: 'alterView'; readonly name: QualifiedName; readonly properties: Properties }
  | {
      readonly kind: 'dropTable' | 'dropType' | 'dropIndex' | 'dropView' | 'truncate'
      readonly name: QualifiedName
    }
)

export interface DescribeStatement {
  readonly kind: 'describe'
  /** 'any' stands for `DESCRIBE name`, which looks for a keyspace, table or index. */
  readonly subject:
    | ('cluster' | 'schema' | 'fullSchema' | 'keyspace' | 'onlyKeyspace' | 'any')
    | ('keyspaces' | 'tables' | 'types' | 'functions' | 'aggregates')
    | ('table' | 'type' | 'index' | 'function' | 'aggregate' | 'view')
  readonly name: QualifiedName | undefined
  readonly withInternals: boolean
}

export type CqlPermission = 'create' | 'alter' | 'drop' | 'select' | 'modify'

/** A table, a keyspace, or with neither name all keyspaces. */
export interface DataResource {
  readonly keyspace?: string | undefined
  readonly table?: string | undefined
}

/** The options that a statement names. */
export interface RoleOptions {
  readonly password?: GivenPassword
  readonly canLogIn?: boolean
  readonly isSuperuser?: boolean
}

/** `role` is the role that is changed or listed. `CREATE USER` and the like have the same kinds. */
export type RoleStatement =
  | {
      readonly kind: 'createRole' | 'alterRole'
      readonly role: string
      readonly isOptional: boolean
      readonly options: RoleOptions
    }
  | { readonly kind: 'dropRole'; readonly role: string; readonly isOptional: boolean }
  | { readonly kind: 'grantRole' | 'revokeRole'; readonly role: string; readonly granted: string }
  | {
      readonly kind: 'grant' | 'revoke'
      readonly role: string
      readonly permissions: readonly CqlPermission[]
      readonly isAll: boolean
      readonly resource: DataResource
    }
  | {
      readonly kind: 'listRoles' | 'listUsers'
      readonly role: string | undefined
      readonly isRecursive: boolean
    }
  | {
      readonly kind: 'listPermissions'
      readonly role: string | undefined
      readonly isRecursive: boolean
      readonly permissions: readonly CqlPermission[]
      readonly resource: DataResource | undefined
    }

export type Statement =
  | SelectStatement
  | ModifyStatement
  | BatchStatement
  | SchemaStatement
  | DescribeStatement
  | RoleStatement
  | { readonly kind: 'use'; readonly keyspace: string }

export interface ParsedStatement {
  readonly statement: Statement
  /** All bind markers, by index. */
  readonly markers: readonly Marker[]
}
