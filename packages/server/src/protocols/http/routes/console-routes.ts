import { readConsolePage } from '@cassiopeia/env'
import { type Route, route } from '../exchange/route'

/**
 * `GET /`: the console, a web page that shows the state of the cluster. The page contains no data,
 * so everyone may load it. Its script gets all data from the other routes, with the rights of its
 * user.
 *
 * @see docs/operating/console.md
 */
export function consoleRoutes(): readonly Route[] {
  // One copy serves all answers, as callers without a login may leave many answers unread.
  let page: { readonly bytes: Buffer; readonly policy: string } | undefined
  return [
    route({
      method: 'GET',
      path: '/',
      isHidden: true,
      summary: 'Returns the console',
      parameters: {},
      answers: { 200: { doc: 'A page.', content: { 'text/html': { type: 'string' } } } },
      run(exchange) {
        if (page === undefined) {
          const text = readConsolePage()
          page = { bytes: Buffer.from(text), policy: policyOf(text) }
        }
        exchange.send(
          200,
          {
            'Content-Type': 'text/html; charset=utf-8',
            // `frame-ancestors` has no effect in a page's own HTML, so it must be a header.
            'Content-Security-Policy': `${page.policy}; frame-ancestors 'none'`,
            'Cross-Origin-Opener-Policy': 'same-origin',
            'Referrer-Policy': 'no-referrer',
          },
          page.bytes,
        )
      },
    }),
  ]
}

/** Extracts the Content-Security-Policy, which the build has written into the page. */
function policyOf(page: string): string {
  const [, policy] =
    /<meta http-equiv="Content-Security-Policy" content="([^"]+)">/.exec(page) ?? []
  if (policy === undefined) throw new Error('the console was built without its policy')
  return policy
}
