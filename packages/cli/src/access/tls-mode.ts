import { invalid, type NodeStatus } from '@cassiopeia/protocol'
import { askStatus } from '../members/ask-status'
import { describeUnready, renderTls, tlsOfMembers } from '../output/tls'
import type { VerbCall, VerbOutcome } from '../verbs/verb'
import { allowOptions, parseAction, reportChange } from './changes'

export async function runTls(call: VerbCall): Promise<VerbOutcome> {
  const action = parseAction(call)
  allowOptions(call, action === 'require' ? ['yes'] : [])
  const status = await askStatus(await call.connect(), call.request)
  if (action === 'require') return requireTls(call, status)
  if (action === 'optional') return allowPlaintext(call, status)
  await call.print(renderTls(status, call.style), { members: tlsOfMembers(status) })
  return 'found'
}

async function requireTls(call: VerbCall, status: NodeStatus): Promise<VerbOutcome> {
  const { input, client, request, note, ask } = call
  const unready = describeUnready(status)
  if (unready.length > 0) note(unready.join('\n'), { unready })
  if (unready.length > 0 && !input.flag('yes')) {
    if (ask === undefined) {
      const advice = 'Let them use TLS first. To cut them off instead: cassio tls require --yes'
      throw invalid(
        'some members or clients are not ready, and there is no terminal to ask',
        advice,
      )
    }
    if (!/^\s*y(es)?\s*$/i.test(await ask('These are cut off. Require TLS anyway? [y/N] '))) {
      await call.print('nothing was changed', { changed: 0 })
      return 'missing'
    }
  }
  const answer = await client.access.setTlsMode('required', request)
  return reportChange(call, 'TLS is required: nodes refuse plain connections', answer)
}

async function allowPlaintext(call: VerbCall, status: NodeStatus): Promise<VerbOutcome> {
  await reportChange(
    call,
    "the cluster's TLS mode is optional",
    await call.client.access.setTlsMode('optional', call.request),
  )
  const strict = tlsOfMembers(status).filter(({ tls }) => tls?.isRequiredHere)
  if (strict.length > 0) {
    const addresses = strict.map(({ address }) => address).join(', ')
    call.note(`warning: these members still require TLS, by their own --tls: ${addresses}`)
  }
  return 'found'
}
