import createRouter, { type HTTPMethod, type HTTPVersion, type Instance } from 'find-my-way'
import type { Method, Route } from './exchange/route'

export interface FoundRoute {
  readonly route: Route
  /**
   * The path's variables as they appear in the path, still percent-encoded, because a key need not
   * be text.
   */
  readonly pathVariables: Readonly<Record<string, string | undefined>>
}

const METHODS: readonly Method[] = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']
/** The router's limit on the length of a path variable, set so high that no request reaches it. */
const PARAMETER_LENGTH_MAX = 1024 * 1024

export class Router {
  private readonly routes: Instance<HTTPVersion.V1> = createRouter({
    maxParamLength: PARAMETER_LENGTH_MAX,
  })

  constructor(routes: readonly Route[]) {
    for (const route of routes) {
      const path = route.path.replace(/\{[a-z]+\.\.\.\}$/, '*').replaceAll(/\{([a-z]+)\}/g, ':$1')
      // HTTP requires HEAD wherever there is GET.
      const methods = route.method === 'GET' ? ['GET', 'HEAD'] : [route.method]
      this.routes.on(methods as HTTPMethod[], path, () => {}, route)
    }
  }

  /** Finds a route. If none matches, retries without the trailing slash that many clients add. */
  find(method: string, path: string): FoundRoute | undefined {
    const found = this.findExactly(method, path)
    if (found !== undefined || !path.endsWith('/')) return found
    return this.findExactly(method, path.slice(0, -1))
  }

  private findExactly(method: string, path: string): FoundRoute | undefined {
    // The router would decode %XX as text, and cut the path at #. So % and # are escaped first.
    const found = this.routes.find(
      method as HTTPMethod,
      path.replaceAll(/[%#]/g, encodeURIComponent),
    )
    if (found === null) return undefined
    const { '*': rest, ...variables } = found.params
    // The router also matches empty variables.
    if (Object.values(variables).includes('')) return undefined
    return { route: found.store as Route, pathVariables: { ...variables, rest } }
  }

  /** The methods for which there is a route at this path. */
  methodsOf(path: string): readonly Method[] {
    return METHODS.filter((method) => this.find(method, path) !== undefined)
  }
}
