import type { Logger } from '@cassiopeia/env'
import { type TraceOptions, traceViolations } from '@cassiopeia/server'
import type { Io } from '../process/io'

/**
 * Reads OpenTelemetry's variables. As its specification asks, an empty one counts as absent, and a
 * wrong one causes a warning but no failure: platforms set them for all their programs.
 *
 * @returns undefined if the node exports no traces.
 * @see https://opentelemetry.io/docs/specs/otel/protocol/exporter/
 */
export function readTraceOptions(
  environment: Io['environment'],
  logger: Pick<Logger, 'warn'>,
): TraceOptions | undefined {
  const read = (name: string) => environment[`OTEL_${name}`]?.trim() || undefined
  const ofExporter = (name: string) =>
    read(`EXPORTER_OTLP_TRACES_${name}`) ?? read(`EXPORTER_OTLP_${name}`)
  const off = (reason: string) => void logger.warn('no traces are exported', { reason })

  const base = read('EXPORTER_OTLP_ENDPOINT')?.replace(/\/?$/, '/v1/traces')
  const endpoint = read('EXPORTER_OTLP_TRACES_ENDPOINT') ?? base
  const exporters = (read('TRACES_EXPORTER') ?? 'otlp').toLowerCase().split(/\s*,\s*/)
  const isDisabled = read('SDK_DISABLED')?.toLowerCase() === 'true' || !exporters.includes('otlp')
  if (endpoint === undefined || isDisabled) return undefined
  if (ofExporter('PROTOCOL')?.toLowerCase() === 'grpc') {
    return off(
      'the node has no gRPC: set OTEL_EXPORTER_OTLP_PROTOCOL to http/json, ' +
        "and name the collector's HTTP port, usually 4318",
    )
  }
  const headers = parsePairs(ofExporter('HEADERS'))
  if (headers === undefined) return off(`OTEL_EXPORTER_OTLP_HEADERS ${NO_PAIRS}`)
  const attributes = parsePairs(read('RESOURCE_ATTRIBUTES'))
  if (attributes === undefined) {
    logger.warn('OTEL_RESOURCE_ATTRIBUTES is ignored', { reason: `it ${NO_PAIRS}` })
  }
  const service = read('SERVICE_NAME')
  const resource = { ...attributes, ...(service !== undefined && { 'service.name': service }) }
  const options = { endpoint, headers, resource }
  const violations = traceViolations(options)
  return violations.length === 0 ? options : off(violations.join('; '))
}

const NO_PAIRS = 'is not a list of NAME=VALUE with commas between, and % only before two hex digits'

/** Reads `a=1,b=x%20y`. @returns undefined if the text is no such list. */
function parsePairs(text = ''): Record<string, string> | undefined {
  const pairs: string[][] = []
  for (const pair of text.split(',').filter((each) => each.trim() !== '')) {
    const at = pair.indexOf('=')
    if (at < 1) return undefined
    try {
      pairs.push([pair.slice(0, at), pair.slice(at + 1)].map((p) => decodeURIComponent(p.trim())))
    } catch {
      return undefined
    }
  }
  return Object.fromEntries(pairs)
}
