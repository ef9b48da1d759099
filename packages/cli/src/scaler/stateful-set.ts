import type { Clock, Disk, HttpClient } from '@cassiopeia/env'
import { CassioError, isObject } from '@cassiopeia/protocol'

/** Where Kubernetes mounts a pod's token, its namespace and the CA of the API server. */
export const SERVICE_ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount'

const TIMEOUT_MS = 10_000
/** Limits the size of a response from the API server. Expected responses are a few kilobytes. */
const ANSWER_BYTES_MAX = 1024 * 1024
/** Kubernetes' limit for the message of an event. */
const MESSAGE_LENGTH_MAX = 1024

export interface Scale {
  readonly pods: number
  /** The StatefulSet's `uid` and `resourceVersion`. */
  readonly uid: string
  readonly version: string
}

export interface StatefulSetEvent {
  readonly type: 'Normal' | 'Warning'
  /** A single word that programs can match, such as `Scaling`. */
  readonly reason: string
  readonly message: string
}

export interface StatefulSetPorts {
  readonly http: HttpClient
  readonly clock: Pick<Clock, 'wallMs'>
  readonly files: Pick<Disk, 'readFile'>
}

/**
 * The scaler's client for the Kubernetes API server, authenticated as the pod's service account.
 * Methods throw CassioError: CASSIO_UNAUTHORIZED if a permission is missing, CASSIO_CONFIG if the
 * account's files cannot be read, and otherwise CASSIO_UNAVAILABLE.
 */
export class StatefulSet {
  /** @param server The origin of the API server. */
  constructor(
    readonly name: string,
    private readonly server: string,
    private readonly ports: StatefulSetPorts,
  ) {}

  async readScale(): Promise<Scale> {
    const answer = await this.request('GET', await this.scalePath())
    const { metadata, spec } = answer
    // Kubernetes omits `replicas` when it is zero.
    const pods = isObject(spec) ? (spec.replicas ?? 0) : undefined
    if (answer.kind !== 'Scale' || !isObject(metadata) || typeof pods !== 'number') {
      throw new CassioError('CASSIO_UNAVAILABLE', `the answer of ${this.server} is not a scale`)
    }
    return { pods, uid: String(metadata.uid), version: String(metadata.resourceVersion) }
  }

  /** Sets the number of pods. @returns false, and does nothing, if `from` is out of date. */
  async scale(from: Scale, pods: number): Promise<boolean> {
    const patch = { metadata: { resourceVersion: from.version }, spec: { replicas: pods } }
    const answer = await this.request('PATCH', await this.scalePath(), patch)
    return answer.reason !== 'Conflict'
  }

  /** Adds an event, which `kubectl describe statefulset` and `kubectl events` show for an hour. */
  async addEvent({ uid }: Scale, { type, reason, message }: StatefulSetEvent): Promise<void> {
    const { name } = this
    const namespace = await this.readAccount('namespace')
    const time = new Date(this.ports.clock.wallMs()).toISOString()
    await this.request('POST', `/api/v1/namespaces/${namespace}/events`, {
      metadata: { generateName: `${name}.scaler-` },
      involvedObject: { apiVersion: 'apps/v1', kind: 'StatefulSet', namespace, name, uid },
      source: { component: 'cassio-scaler' },
      type,
      reason,
      message: message.slice(0, MESSAGE_LENGTH_MAX),
      firstTimestamp: time,
      lastTimestamp: time,
      count: 1,
    })
  }

  private async scalePath(): Promise<string> {
    const namespace = await this.readAccount('namespace')
    return `/apis/apps/v1/namespaces/${namespace}/statefulsets/${this.name}/scale`
  }

  private async request(
    method: 'GET' | 'PATCH' | 'POST',
    path: string,
    body?: object,
  ): Promise<Record<string, unknown>> {
    // The kubelet rotates the token hourly, so the files are read again for each request.
    const [token, ca] = await Promise.all([this.readAccount('token'), this.readAccount('ca.crt')])
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json'
    const response = await this.ports.http
      .request({
        method,
        url: `${this.server}${path}`,
        headers: {
          authorization: `Bearer ${token}`,
          accept: 'application/json',
          ...(body && { 'content-type': type }),
        },
        body: body && Buffer.from(JSON.stringify(body)),
        ca,
        timeoutMs: TIMEOUT_MS,
        bytesMax: ANSWER_BYTES_MAX,
      })
      .catch((error: Error) => {
        const message = `Kubernetes cannot be reached at ${this.server}: ${error.message}`
        throw new CassioError('CASSIO_UNAVAILABLE', message, {}, { cause: error })
      })
    const { status } = response
    const answer = parseObject(response.body)
    if (status < 300 || (status === 409 && answer.reason === 'Conflict')) return answer
    const code = status === 401 || status === 403 ? 'CASSIO_UNAUTHORIZED' : 'CASSIO_UNAVAILABLE'
    const why = typeof answer.message === 'string' ? `: ${answer.message}` : ''
    throw new CassioError(code, `Kubernetes answers ${method} ${path} with ${status}${why}`)
  }

  private async readAccount(file: string): Promise<string> {
    try {
      return (await this.ports.files.readFile(`${SERVICE_ACCOUNT}/${file}`)).toString().trim()
    } catch (error) {
      const message = `the pod's service account cannot be read: ${(error as Error).message}`
      throw new CassioError('CASSIO_CONFIG', message, {}, { cause: error })
    }
  }
}

/** Parses a JSON body. Any other body, such as a proxy's HTML error page, yields `{}`. */
function parseObject(body: Buffer): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(body.toString())
    return isObject(value) ? value : {}
  } catch {
    return {}
  }
}
