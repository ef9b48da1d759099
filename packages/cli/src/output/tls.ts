import { formatTime } from '@cassiopeia/env'
import type { NodeStatus, PlainConnections, TlsStatus } from '@cassiopeia/protocol'
import type { Style } from './style'
import { compareAddresses, renderTable } from './table'
import { renderMessage } from './value'

/** Shows which connections are encrypted. Pure. */

export interface MemberTls {
  readonly address: string
  /** 'off' includes a release without TLS support. 'unknown' means the member does not answer. */
  readonly mode: TlsStatus['mode'] | 'off' | 'unknown'
  readonly tls?: TlsStatus | undefined
}

const KINDS: Readonly<Record<keyof PlainConnections, string>> = Object.freeze({
  peers: 'nodes',
  sdk: 'SDK',
  redis: 'Redis',
  http: 'HTTP',
  cql: 'CQL',
})

/** Returns all members' TLS status. The answering node knows the others' from heartbeats. */
export function tlsOfMembers({ members, nodeId, tls: own }: NodeStatus): MemberTls[] {
  const sorted = [...members].sort((a, b) => compareAddresses(a.address, b.address))
  return sorted.map(({ id, address, state, load }) => {
    if (id !== nodeId && (state !== 'alive' || load === null)) return { address, mode: 'unknown' }
    const tls = id === nodeId ? own : load?.tls
    return { address, mode: tls?.mode ?? 'off', tls }
  })
}

/** Renders the TLS lines of `cassio status`; empty if no member has TLS. */
export function renderTlsSummary(status: NodeStatus, style: Style): string {
  const members = tlsOfMembers(status)
  const all = members.flatMap(({ tls }) => tls ?? [])
  if (all.length === 0) return ''
  const isRequired = all.every(({ mode }) => mode === 'required')
  const files = all.filter(({ certificate }) => certificate === 'files')
  const expiry = Math.min(...(files.length === 0 ? all : files).map((each) => each.expiresAtMs))
  const certificates =
    `the first certificate expires on ${dayOf(expiry)}` +
    (files.length === 0 ? ', and is renewed automatically' : '')
  const off = members.filter(({ mode }) => mode === 'off').map(({ address }) => address)
  const plain = renderPlain(all)
  return [
    `TLS is ${isRequired ? 'required' : 'optional'}; ${certificates}`,
    ...(off.length === 0 ? [] : [style.yellow(`members without TLS: ${off.join(', ')}`)]),
    ...(isRequired ? [] : [`plain connections: ${plain}; refuse them with: cassio tls require`]),
  ].join('\n')
}

/** Renders the output of `cassio tls`. */
export function renderTls(status: NodeStatus, style: Style): string {
  const { machines } = status
  const rows = tlsOfMembers(machines ? { ...status, members: machines, nodeId: '' } : status).map(
    ({ address, mode, tls }) => {
      if (tls === undefined) return [address, mode, '-', '-', '-', '-']
      return [
        address,
        tls.isRequiredHere ? 'required by --tls' : mode,
        tls.certificate === 'files' ? 'from a file' : 'from the secret',
        dayOf(tls.expiresAtMs),
        String(tls.plainAccepted),
        renderPlainWithHosts(tls),
      ]
    },
  )
  const titles = ['ADDRESS', 'TLS', 'CERTIFICATE', 'EXPIRES', 'PLAIN SINCE START', 'PLAIN NOW']
  const columns = titles.map((title) => ({ title }))
  const summary = renderTlsSummary(status, style) || 'no member has TLS: nodes need a secret for it'
  return `${renderTable(columns, rows, style)}\n\n${summary}`
}

/** Describes each member that `tls require` would cut off, or that has plaintext clients. */
export function describeUnready(status: NodeStatus): string[] {
  return tlsOfMembers(status).flatMap(({ address, mode, tls }) => {
    if (mode === 'unknown') return [`${address} does not answer, so it may have no TLS`]
    if (tls === undefined) return [`${address} has no TLS: remove its --tls off`]
    if (Object.values(tls.plain).every((count) => count === 0)) return []
    return [`${address} has plain connections: ${renderPlainWithHosts(tls)}`]
  })
}

function renderPlainWithHosts(tls: TlsStatus): string {
  const hosts = tls.plainHosts.length === 0 ? '' : ` from ${tls.plainHosts.join(', ')}`
  return renderPlain([tls]) + renderMessage(hosts)
}

function renderPlain(all: readonly TlsStatus[]): string {
  const parts = Object.entries(KINDS).flatMap(([kind, name]) => {
    const countIn = ({ plain }: TlsStatus) => plain[kind as keyof PlainConnections] ?? 0
    const count = all.reduce((sum, status) => sum + countIn(status), 0)
    return count === 0 ? [] : [`${name} ${count}`]
  })
  return parts.join(', ') || 'none'
}

function dayOf(ms: number): string {
  return formatTime(ms).slice(0, 10)
}
