/** The advice of `cassio status` on a node's TLS files. */
import { type SimCertificate, simCertifiedKey } from '@cassiopeia/env'
import { Operator } from './operator'

const DAY_MS = 24 * 3_600_000
const CA = 'Our CA'
const FLAGS = '--tls-cert /tls/cert --tls-key /tls/key --tls-ca /tls/ca'

function writeFiles(operator: Operator, days: number, key?: string): void {
  const { host, ports, disk } = operator.machines[0]!.process
  const nowMs = ports.clock.wallMs()
  const dates = { validFromMs: nowMs - 100 * DAY_MS, validToMs: nowMs + days * DAY_MS }
  const certificate: SimCertificate = { issuer: CA, commonName: 'a node', names: [host], ...dates }
  const own = simCertifiedKey(certificate)
  for (const [name, text] of Object.entries({ cert: own.cert, key: key ?? own.key, ca: CA })) {
    if (disk.has(`/tls/${name}`)) disk.unlink(`/tls/${name}`)
    disk.put(`/tls/${name}`, Buffer.from(text))
  }
}

Operator.test(
  'a certificate expires, and its renewal is wrong: both are mended',
  { nodes: 1, secret: 'a secret that is long enough' },
  async (operator) => {
    writeFiles(operator, 3)
    await operator.startWith(0, FLAGS)
    await operator.status('certificate')
    operator.heed('Replace the files of --tls-cert and --tls-key.')
    writeFiles(operator, 100, 'another key')
    await operator.status('certificate', 'cannot be loaded')
    operator.heed('Correct the files.')
    writeFiles(operator, 100)
  },
)
