import type { KeyUse, Need } from '@cassiopeia/kv'
import type { Exchange } from './exchange'
import { HttpProblem } from './problem'
import { keyIn } from './services'

/**
 * Runs the checks that all protocols share (`checkRequest`), and checks the permission that the
 * route needs. No data is read, so a refusal is the same whether or not the key exists.
 * @throws the errors of `checkRequest` and `keyIn`; HttpProblem 403.
 */
export function guardRoute(exchange: Exchange, need: Need, use: KeyUse = useOf(need)): void {
  exchange.guard(use, exchange.login.isUnchecked ? undefined : grantCheckOf(exchange, need))
}

function useOf(need: Need): KeyUse {
  if (need === 'write' || need === 'update' || need === 'write-files') return 'write'
  return need === 'read' || need === 'read-files' ? 'read' : 'none'
}

function grantCheckOf(exchange: Exchange, need: Need): () => void {
  const { login, what, pathVariables } = exchange
  const isKeyNeed = need === 'read' || need === 'write' || need === 'update'
  return () => {
    if (useOf(need) === 'write') checkNotReadOnlyToken(exchange)
    if (isKeyNeed && pathVariables.rest !== undefined) login.checkKey(need, what, keyIn(exchange))
    else login.check(need, what)
  }
}

/**
 * Refuses a write with a read-only `cassio1.` token. The API promises the code
 * CASSIO_UNAUTHORIZED for this, not CASSIO_FORBIDDEN.
 * @throws HttpProblem 403.
 */
export function checkNotReadOnlyToken({ login, what }: Exchange): void {
  if (login.principal.method !== 'http-token' || !login.permissions.write.isEmpty) return
  const code = 'CASSIO_UNAUTHORIZED'
  login.note('refusal', what, { need: 'write' }, code)
  const advice = 'Send a token that was created by `cassio token` without --read-only.'
  throw new HttpProblem(403, 'the token permits only reading', {}, { code, advice })
}
