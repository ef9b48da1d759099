import type { HttpClient, HttpClientRequest, HttpClientResponse } from '@cassiopeia/env'
import { SERVICE_ACCOUNT, type StatefulSetEvent } from '../../src/scaler/stateful-set'

export const API_SERVER = 'https://kubernetes.invalid:443'

/** The scale of the StatefulSet `db` in the namespace `shop`, its events, and a service account. */
export class FakeApiServer implements HttpClient {
  pods = 1
  token = 'token-1'
  readonly events: StatefulSetEvent[] = []
  private version = 1

  readonly files = {
    readFile: async (path: string): Promise<Buffer> => {
      const contents: Record<string, string> = {
        [`${SERVICE_ACCOUNT}/token`]: this.token,
        [`${SERVICE_ACCOUNT}/namespace`]: 'shop',
        [`${SERVICE_ACCOUNT}/ca.crt`]: 'the CA',
      }
      return Buffer.from(contents[path]!)
    },
  }

  /** Does what `kubectl scale` does. */
  scale(pods: number): void {
    this.pods = pods
    this.version += 1
  }

  async request({ method, url, headers, body, ca }: HttpClientRequest) {
    if (ca !== 'the CA') throw new Error('unable to verify the first certificate')
    if (headers?.authorization !== `Bearer ${this.token}`) {
      return answer(401, { message: 'Unauthorized' })
    }
    const sent = body && JSON.parse(body.toString())
    if (method === 'POST' && url === `${API_SERVER}/api/v1/namespaces/shop/events`) {
      this.events.push(sent)
      return answer(201, sent)
    }
    if (url !== `${API_SERVER}/apis/apps/v1/namespaces/shop/statefulsets/db/scale`) {
      return answer(403, { message: 'the resource is forbidden' })
    }
    if (method === 'PATCH') {
      if (sent.metadata.resourceVersion !== `${this.version}`) {
        return answer(409, { reason: 'Conflict' })
      }
      this.scale(sent.spec.replicas)
    }
    const metadata = { uid: 'uid-1', resourceVersion: `${this.version}` }
    return answer(200, { kind: 'Scale', metadata, spec: this.pods ? { replicas: this.pods } : {} })
  }
}

function answer(status: number, body: object): HttpClientResponse {
  return { status, headers: {}, body: Buffer.from(JSON.stringify(body)) }
}
