import type { Tls, TlsFiles, TlsMaterial } from '../../ports/tls'
import { readCertifiedKey } from './pem'
import { readKeyFile, readPemFile } from './pem-files'
import { issueBySecret, secretAuthorities } from './secret-authority'
import { NodeTlsContext } from './tls-context'
import { rehearse } from './tls-rehearsal'

export const NODE_TLS: Tls = {
  issue: issueBySecret,
  authorities: secretAuthorities,
  readFiles,
  context: (material) => new NodeTlsContext(material),
  rehearse: (server, client) => rehearse(server as NodeTlsContext, client as NodeTlsContext),
}

async function readFiles(files: TlsFiles): Promise<TlsMaterial> {
  const cert = files.cert === undefined ? undefined : await readPemFile(files.cert)
  const key = files.key === undefined ? undefined : await readKeyFile(files.key)
  const ca = files.ca === undefined ? undefined : await readPemFile(files.ca)
  // `NodeTlsContext` makes this check too, but its errors cannot name the files.
  if (cert && key) readCertifiedKey(cert, key, { cert: files.cert!, key: files.key! })
  return { cert, key, ca }
}
