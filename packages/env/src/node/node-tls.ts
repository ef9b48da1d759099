import type { Tls } from '../tls'
import { readKeyFile, readPemFile } from './pem-files'
import { issueBySecret, secretAuthorities } from './secret-authority'
import { NodeTlsContext } from './tls-context'

export const NODE_TLS: Tls = {
  issue: issueBySecret,
  authorities: secretAuthorities,
  readFiles: async ({ cert, key, ca }) => ({
    cert: cert === undefined ? undefined : await readPemFile(cert),
    key: key === undefined ? undefined : await readKeyFile(key),
    ca: ca === undefined ? undefined : await readPemFile(ca),
  }),
  context: (material) => new NodeTlsContext(material),
}
