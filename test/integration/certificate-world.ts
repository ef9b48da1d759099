import { readFile } from 'node:fs/promises'
import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { nodePorts, silentLogger } from '@cassiopeia/env'
import { type AuditEntry, parseAddress } from '@cassiopeia/protocol'
import { type NodeOptions, startNode } from '@cassiopeia/server'
import type { Openssl } from '../../packages/env/test/node/tls/openssl'
import { CLIENT_DEADLINES, type Cleanup, freePorts, LOCAL_HOST, until } from './world'

export const SECRET = 'a-secret-that-is-long-enough'

export interface TlsTexts {
  readonly cert?: string
  readonly key?: string
  readonly ca?: string
}

/** Starts a node in this process whose TLS files have these texts, and whose clock can be moved. */
export async function startWithFiles(
  texts: TlsTexts,
  { openssl, cleanup }: { readonly openssl: Openssl; readonly cleanup: Cleanup },
  options: Partial<NodeOptions> = {},
) {
  const write = (given: TlsTexts) => {
    const path = (name: keyof TlsTexts) => given[name] && openssl.write(`node.${name}`, given[name])
    return { tlsCert: path('cert'), tlsKey: path('key'), tlsCa: path('ca') }
  }
  const real = nodePorts({ logger: silentLogger })
  let aheadMs = 0
  const wallMs = () => real.clock.wallMs() + aheadMs
  const ports = { ...real, clock: Object.assign(Object.create(real.clock), { wallMs }) }
  const auditLog = openssl.write('audit', '')
  const usual = { secret: SECRET, sync: 'none', partitionBits: 10, ports, auditLog } as const
  const address = `${LOCAL_HOST}:${await freePorts(1)}`
  const place = { listen: address, members: [address], dataDirectory: await cleanup.directory() }
  const node = await startNode({ ...usual, ...place, ...write(texts), ...options })
  cleanup.add(() => node.close())
  await node.formed
  return {
    ...parseAddress(address),
    node,
    address,
    moveClock: (ms: number) => {
      aheadMs += ms
    },
    reload: (changed: TlsTexts) => {
      write(changed)
      return node.reloadTls()
    },
    client: async (given: ClientOptions) => {
      const made = new CassioClient({ contactPoints: [address], ...CLIENT_DEADLINES, ...given })
      cleanup.add(() => made.disconnect())
      await made.connect()
      return made
    },
    /** Waits until the audit log has a line of each protocol with this reason. */
    audited: (reason: RegExp, protocols: readonly string[]) =>
      until(`the audit log has ${reason}`, async () => {
        const lines = (await readFile(auditLog, 'utf8')).split('\n').slice(0, -1)
        const entries = lines.map((line) => JSON.parse(line) as AuditEntry)
        const found = entries.filter(
          (each) => each.user === 'ann' && reason.test(each.reason ?? ''),
        )
        return protocols.every((protocol) => found.some((each) => each.protocol === protocol))
      }),
  }
}
