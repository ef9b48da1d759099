import type { NodeStatus, TlsStatus } from '@cassiopeia/protocol'
import { byAddress } from '../../by-address'
import { machinesIn } from '../../cluster-summary'
import { formatTime } from '../../format'
import { Table } from '../../parts/table'
import { expiryOf, plainText } from '../../tls-summary'

const CLASS_BY_TONE = { good: '', warn: 'stale', bad: 'silent' } as const

/** Each member's TLS mode, its certificate, and its connections in plain text. */
export function Encryption({ status }: { readonly status: NodeStatus }) {
  const members = byAddress(machinesIn(status)).map(({ id, address, load }) => {
    const isOwn = id === status.nodeId && status.machines === undefined
    return { id, address, tls: isOwn ? status.tls : load?.tls, isKnown: isOwn || load !== null }
  })
  const hasTls = members.some(({ tls }) => tls !== undefined)
  return (
    <section class="encryption" aria-labelledby="encryption-title">
      <h2 id="encryption-title">Encryption</h2>
      {!hasTls && <p>TLS is off: all connections are in plain text.</p>}
      {members.some(({ tls }) => tls?.mode === 'optional') && (
        <p>
          Connections in plain text are still accepted. <code>cassio tls require</code> ends them.
        </p>
      )}
      {hasTls && (
        <Table
          label="Table of encryption"
          columns={['Node', 'TLS', 'Certificate', 'Expires', 'Connections in plain text']}
        >
          <tbody>
            {members.map(({ id, address, tls, isKnown }) => (
              <tr key={id}>
                <th scope="row" class="key">
                  {address}
                </th>
                {tls === undefined ? (
                  <td colSpan={4}>{isKnown ? 'off' : 'unknown'}</td>
                ) : (
                  <Cells tls={tls} />
                )}
              </tr>
            ))}
          </tbody>
        </Table>
      )}
    </section>
  )
}

function Cells({ tls }: { readonly tls: TlsStatus }) {
  const { tone, text } = expiryOf(tls, Date.now())
  return (
    <>
      <td>{tls.mode}</td>
      <td>
        {tls.certificate === 'secret' ? 'from the secret, renewed by the node' : 'from files'}
      </td>
      <td title={formatTime(tls.expiresAtMs)}>
        <span class={`state ${CLASS_BY_TONE[tone]}`}>{text}</span>
      </td>
      <td title={tls.plainHosts.join(', ')}>{plainText(tls.plain)}</td>
    </>
  )
}
