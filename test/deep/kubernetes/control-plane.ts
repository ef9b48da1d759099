import { execFile, execFileSync, spawn } from 'node:child_process'
import { generateKeyPairSync, randomUUID } from 'node:crypto'
import { openSync, readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { promisify } from 'node:util'
import { nodeHttpClient } from '@cassiopeia/env'
import { until } from '../../integration/world'

/** All addresses of this /16 are local. Kubernetes refuses pods with loopback addresses. */
export const NETWORK = '10.99'
export const API_HOST = `${NETWORK}.0.1`
export const API_PORT = 6443
export const NAMESPACE = 'shop'

const CONTROLLERS = [
  ...['statefulset', 'deployment', 'replicaset', 'job', 'disruption', 'endpointslice'],
  ...['serviceaccount', 'garbagecollector', 'pvc-protection'],
]

/** An object of Kubernetes' API, whose server checks the fields. */
// biome-ignore lint/suspicious/noExplicitAny: see above
export type Resource = any

/** The real etcd, API server and controllers. Their files and logs are in the present directory. */
export class ControlPlane {
  ca = ''
  private readonly token = randomUUID()
  private readonly http = nodeHttpClient()

  async start(): Promise<void> {
    execFileSync('ip', ['link', 'set', 'lo', 'up'])
    execFileSync('ip', ['address', 'add', `${API_HOST}/16`, 'dev', 'lo'])
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
    writeFileSync('accounts.key', privateKey.export({ type: 'pkcs1', format: 'pem' }))
    writeFileSync('tokens.csv', `${this.token},admin,admin,system:masters\n`)
    startProgram('etcd', ['--data-dir=etcd', '--unsafe-no-fsync'])
    startProgram('kube-apiserver', [
      '--etcd-servers=http://127.0.0.1:2379',
      `--bind-address=${API_HOST}`,
      `--advertise-address=${API_HOST}`,
      `--secure-port=${API_PORT}`,
      '--cert-dir=certificates',
      '--token-auth-file=tokens.csv',
      '--authorization-mode=RBAC',
      '--service-account-issuer=https://kubernetes.default.svc',
      '--service-account-key-file=accounts.key',
      '--service-account-signing-key-file=accounts.key',
      '--service-cluster-ip-range=10.98.0.0/24',
      '--feature-gates=PodTopologyLabelsAdmission=true',
    ])
    const isReady = async () => {
      this.ca = readFileSync('certificates/apiserver.crt', 'utf8')
      return (await this.call('GET', '/api/v1/namespaces/default')) !== undefined
    }
    await until('the API server answers', isReady, 120_000)
    this.writeKubeconfig()
    startProgram('kube-controller-manager', [
      '--kubeconfig=kubeconfig',
      `--controllers=${CONTROLLERS}`,
      '--leader-elect=false',
      '--secure-port=0',
    ])
    // Pods that ask for any privilege are then refused.
    const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' }
    await this.call('POST', '/api/v1/namespaces', { metadata: { name: NAMESPACE, labels } })
  }

  /** @param path Without a leading slash it is in the namespace, such as `pods/db-0`. */
  async call(method: string, path: string, sent?: object): Promise<Resource> {
    const full = path.startsWith('/') ? path : `/api/v1/namespaces/${NAMESPACE}/${path}`
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json'
    const { status, body } = await this.http.request({
      method,
      url: `https://${API_HOST}:${API_PORT}${full}`,
      headers: { authorization: `Bearer ${this.token}`, 'content-type': type },
      body: sent && Buffer.from(JSON.stringify(sent)),
      ca: this.ca,
      timeoutMs: 30_000,
      bytesMax: 16 * 1024 * 1024,
    })
    if (status >= 300) throw new Error(`${method} ${path}: ${status} ${body}`)
    return JSON.parse(body.toString())
  }

  /** Runs a command line of `helm` or `kubectl`, whose words have no spaces. */
  async run(line: string): Promise<string> {
    const [program, ...words] = line.split(' ')
    const args = [`--kubeconfig=${resolve('kubeconfig')}`, `--namespace=${NAMESPACE}`, ...words]
    return (await promisify(execFile)(program!, args, { timeout: 120_000 })).stdout
  }

  private writeKubeconfig(): void {
    const cluster = {
      server: `https://${API_HOST}:${API_PORT}`,
      'certificate-authority-data': Buffer.from(this.ca).toString('base64'),
    }
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'admin', user: { token: this.token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
      'current-context': 'test',
    }
    writeFileSync('kubeconfig', JSON.stringify(config), { mode: 0o600 })
  }
}

function startProgram(name: string, args: readonly string[]): void {
  const log = openSync(`${name}.log`, 'a')
  spawn(name, args, { stdio: ['ignore', log, log] })
}
