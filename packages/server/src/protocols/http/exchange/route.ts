import type { KeyUse } from '@cassiopeia/kv'
import type { Exchange } from './exchange'
import type { Parameters, ParameterValues } from './parameters'

export type Method = 'GET' | 'HEAD' | 'POST' | 'PUT' | 'PATCH' | 'DELETE' | 'OPTIONS'

/** A JSON schema, as in OpenAPI 3.1. */
export type Schema = Readonly<Record<string, unknown>>

/** Describes a header that is required or is not text. Other headers are described by a string. */
export interface HeaderDoc {
  readonly doc: string
  readonly type?: 'integer'
  readonly isRequired?: boolean
}

/** Describes an answer, for the description of the API. */
export interface AnswerDoc {
  readonly doc: string
  /** The schema for each media type. */
  readonly content?: Readonly<Record<string, Schema>>
  readonly headers?: Readonly<Record<string, string>>
}

/** A route: its description and its implementation. `ROUTE_NEEDS` says who may use it. */
export interface Route<P extends Parameters = Parameters> {
  readonly method: Method
  /**
   * `{key}` matches one segment of the path. `{key...}` at the end matches the rest of the path.
   */
  readonly path: string
  readonly summary: string
  readonly parameters: P
  /** Whether the route reads or writes keys. Set it only if `ROUTE_NEEDS` does not imply that. */
  readonly use?: KeyUse
  /** Supported request headers besides the parameters: those of HTTP or another protocol. */
  readonly headers?: Readonly<Record<string, string | HeaderDoc>>
  /** Headers that every answer gets, even a refusal that is sent before `run` is called. */
  readonly commonHeaders?: () => Readonly<Record<string, string | number>>
  readonly body?: Readonly<Record<string, Schema>>
  readonly needsBody?: boolean
  readonly answers: Readonly<Record<number, AnswerDoc>>
  /** Omits the route from the OpenAPI description: for pages, and routes of other products. */
  readonly isHidden?: boolean
  run(exchange: Exchange, parameters: ParameterValues<P>): Promise<void> | void
}

/** The route's name in `ROUTE_NEEDS`, in errors and in the audit log. */
export function nameOf({ method, path }: Route): string {
  return `${method} ${path}`
}

/** Returns its argument. It exists so that TypeScript infers the types of the parameters. */
export function route<const P extends Parameters>(route: Route<P>): Route {
  return route as unknown as Route
}
