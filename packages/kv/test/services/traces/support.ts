import { gunzipSync } from 'node:zlib'
import type { ClientSpan, ClientTracer } from '@cassiopeia/client'
import type { HttpClientRequest, HttpClientResponse } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'

export const COLLECTOR = 'http://collector.invalid:4318'
export const TRACES = { endpoint: `${COLLECTOR}/v1/traces` }
export const ACCEPTED: HttpClientResponse = { status: 200, headers: {}, body: Buffer.from('{}') }

/** A span of a client or of a node. */
export interface Recorded {
  readonly traceId: string
  readonly spanId: string
  readonly traceState?: string
  readonly parentSpanId?: string | undefined
  readonly name: string
  /** 'sdk', or the address of a node. */
  readonly from: string
  readonly attributes: Record<string, string | number>
  readonly links?: readonly { readonly spanId: string }[]
  readonly startTimeUnixNano?: string
  readonly endTimeUnixNano?: string
  status?: { readonly code: number }
}

/** A tracer whose spans are each the root of a trace. */
export class TestTracer implements ClientTracer {
  readonly ended: Recorded[] = []
  isSampled = true
  state = ''
  private count = 0

  startSpan(name: string, { attributes }: Parameters<ClientTracer['startSpan']>[1]): ClientSpan {
    this.count += 1
    const spanId = this.count.toString(16).padStart(16, '0')
    const span: Recorded = { traceId: spanId + spanId, spanId, name, from: 'sdk', attributes }
    const context = {
      ...span,
      traceFlags: Number(this.isSampled),
      traceState: { serialize: () => this.state },
    }
    return {
      spanContext: () => context,
      setAttribute: (key, value) => Object.assign(attributes, { [key]: value }),
      setStatus: (status) => Object.assign(span, { status }),
      end: () => void this.ended.push(span),
    }
  }
}

type Attributes = { key: string; value: { stringValue?: string; intValue?: string } }[]

function recordOf(list: Attributes): Recorded['attributes'] {
  return Object.fromEntries(
    list.map(({ key, value }) => [key, value.stringValue ?? Number(value.intValue)]),
  )
}

/** Returns the spans in the body of an export. */
export function spansIn(body: Buffer): Recorded[] {
  const [{ resource, scopeSpans }] = JSON.parse(body.toString()).resourceSpans
  const from = recordOf(resource.attributes)['cassiopeia.node.address'] ?? 'sdk'
  return scopeSpans[0].spans.map((span: { attributes: Attributes }) => {
    return { ...span, from, attributes: recordOf(span.attributes) }
  })
}

/** A collector in a simulated cluster's world. */
export class TestCollector {
  readonly requests: (HttpClientRequest & { readonly atMs: number })[] = []
  readonly spans: Recorded[] = []
  answer: () => HttpClientResponse | Promise<HttpClientResponse> = () => ACCEPTED

  constructor({ simulation }: SimulatedCluster, origin = COLLECTOR) {
    simulation.http.serve(origin, async (request, { wallMs }) => {
      this.requests.push({ ...request, atMs: wallMs() })
      const answer = await this.answer()
      const isPacked = request.headers!['content-encoding'] === 'gzip'
      const body = isPacked ? gunzipSync(request.body!) : request.body!
      if (answer.status === 200) this.spans.push(...spansIn(body))
      return answer
    })
  }
}

/**
 * Draws the spans below one. A span of another process than its parent's has `>` before its name.
 * Siblings are sorted, and equal ones counted.
 */
export function treeOf(
  root: Pick<Recorded, 'spanId' | 'from'>,
  all: readonly Recorded[],
): string[] {
  const children = all.filter(({ parentSpanId }) => parentSpanId === root.spanId)
  const texts = children.map((child) => {
    const name = child.from === root.from ? child.name : `> ${child.name}`
    return [name, ...treeOf(child, all).map((line) => `  ${line}`)].join('\n')
  })
  return [...new Set(texts)].sort().flatMap((text) => {
    const count = texts.filter((each) => each === text).length
    return text.replace(/$/m, count > 1 ? ` ×${count}` : '').split('\n')
  })
}
