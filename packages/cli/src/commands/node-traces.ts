import type { Logger } from '@cassiopeia/env'
import { type TraceOptions, traceViolations } from '@cassiopeia/server'
import type { Io } from '../process/io'

/** The longest that a timer can wait. OpenTelemetry's specification allows this cap on timeouts. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1
/** Matches the standard variables that affect traces, so that unsupported ones get a warning. */
const TRACE_VARIABLE =
  /^OTEL_(EXPORTER_OTLP_(?!METRICS_|LOGS_|PROFILES_)|TRACES_|BSP_|SPAN_|ATTRIBUTE_|PROPAGATORS$)/

/**
 * Reads OpenTelemetry's environment variables. As the specification asks, an empty variable counts
 * as absent. An invalid variable only causes a warning, because a hosting platform may set these
 * variables for all programs, not just for this node.
 *
 * @returns undefined if the node exports no traces.
 * @see https://opentelemetry.io/docs/specs/otel/protocol/exporter/
 */
export function readTraceOptions(
  environment: Io['environment'],
  logger: Pick<Logger, 'warn'>,
): TraceOptions | undefined {
  const variables = new Variables(environment, logger)
  const off = (reason: string) => void logger.warn('no traces are exported', { reason })

  const base = variables.read('EXPORTER_OTLP_ENDPOINT')?.replace(/\/?$/, '/v1/traces')
  const endpoint = variables.read('EXPORTER_OTLP_TRACES_ENDPOINT') ?? base
  if (endpoint === undefined) return undefined
  if (variables.oneOf('SDK_DISABLED', ['true', 'false']) === 'true') return undefined
  const exporters = (variables.read('TRACES_EXPORTER') ?? 'otlp').toLowerCase().split(/\s*,\s*/)
  if (exporters.join() === 'none') return undefined
  if (!exporters.includes('otlp')) return off('OTEL_TRACES_EXPORTER lacks otlp, the only exporter')
  const protocols = ['http/json', 'http/protobuf', 'grpc']
  if (variables.oneOf(variables.ofExporter('PROTOCOL'), protocols) === 'grpc') {
    return off(
      'the node has no gRPC: set OTEL_EXPORTER_OTLP_PROTOCOL to http/json, ' +
        "and name the collector's HTTP port, usually 4318",
    )
  }
  const headersName = variables.ofExporter('HEADERS')
  const headers = parsePairs(variables.read(headersName))
  if (headers === undefined) return off(`OTEL_${headersName} ${NOT_PAIRS_TEXT}`)
  const resource = readResource(variables)
  const options = { endpoint, headers, resource, ...readTransport(variables, endpoint) }
  const violations = traceViolations(options)
  if (violations.length > 0) return off(violations.join('; '))
  variables.warnOfUnread()
  return options
}

function readResource(variables: Variables): Record<string, string> {
  const attributes = parsePairs(variables.read('RESOURCE_ATTRIBUTES'))
  if (attributes === undefined) variables.ignore('RESOURCE_ATTRIBUTES', `it ${NOT_PAIRS_TEXT}`)
  const service = variables.read('SERVICE_NAME')
  return { ...attributes, ...(service !== undefined && { 'service.name': service }) }
}

function readTransport(variables: Variables, endpoint: string): Omit<TraceOptions, 'endpoint'> {
  const timeoutName = variables.ofExporter('TIMEOUT')
  const timeout = variables.valid(timeoutName, /^\d+$/, 'it is not a number of milliseconds')
  const file = (option: string) => {
    const name = variables.ofExporter(option)
    const path = variables.read(name)
    if (path === undefined || /^https:/i.test(endpoint)) return path
    return variables.ignore(name, 'the endpoint does not begin with https://')
  }
  return {
    compression: variables.oneOf(variables.ofExporter('COMPRESSION'), ['gzip', 'none']),
    timeoutMs: timeout === undefined ? undefined : Math.min(Number(timeout), TIMEOUT_MS_MAX),
    caFile: file('CERTIFICATE'),
    certFile: file('CLIENT_CERTIFICATE'),
    keyFile: file('CLIENT_KEY'),
  }
}

/** Reads variables by their names without `OTEL_`, and tracks the reads. It never logs values. */
class Variables {
  private readonly asked = new Set<string>()

  constructor(
    private readonly environment: Io['environment'],
    private readonly logger: Pick<Logger, 'warn'>,
  ) {}

  read(name: string): string | undefined {
    this.asked.add(`OTEL_${name}`)
    return this.environment[`OTEL_${name}`]?.trim() || undefined
  }

  /** Names the variable of an exporter option: the one for traces if set, else the common one. */
  ofExporter(option: string): string {
    const [own, common] = [`EXPORTER_OTLP_TRACES_${option}`, `EXPORTER_OTLP_${option}`]
    this.asked.add(`OTEL_${common}`)
    return this.read(own) === undefined ? common : own
  }

  valid(name: string, pattern: RegExp, otherwise: string): string | undefined {
    const value = this.read(name)
    return value === undefined || pattern.test(value) ? value : this.ignore(name, otherwise)
  }

  oneOf<Value extends string>(name: string, values: readonly Value[]): Value | undefined {
    const pattern = new RegExp(`^(${values.join('|')})$`, 'i')
    const value = this.valid(name, pattern, `it is none of ${values.join(', ')}`)
    return value?.toLowerCase() as Value | undefined
  }

  ignore(name: string, reason: string): undefined {
    this.logger.warn(`OTEL_${name} is ignored`, { reason })
    return undefined
  }

  warnOfUnread(): void {
    for (const [name, value] of Object.entries(this.environment)) {
      if (!TRACE_VARIABLE.test(name) || this.asked.has(name) || !value?.trim()) continue
      this.ignore(name.slice('OTEL_'.length), 'a node has no such setting')
    }
  }
}

const NOT_PAIRS_TEXT =
  'is not a list of NAME=VALUE with commas between, and % only before two hex digits'

/** Parses `a=1,b=x%20y`. @returns undefined if the text is not such a list. */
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
