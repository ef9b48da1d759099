import { readTraceOptions } from '../../src/commands/node-traces'

const BASE = { EXPORTER_OTLP_ENDPOINT: 'http://collector.invalid:4318' }

/** @param variables Without `OTEL_`. */
function read(variables: Record<string, string>) {
  const warnings: string[] = []
  const named = Object.entries(variables).map(([name, value]) => [`OTEL_${name}`, value])
  const options = readTraceOptions(Object.fromEntries(named), {
    warn: (event, fields) => warnings.push(`${event}: ${fields?.reason}`),
  })
  return { options, warnings }
}

describe("node: OpenTelemetry's variables", () => {
  test.each([
    [BASE, 'http://collector.invalid:4318/v1/traces'],
    [{ EXPORTER_OTLP_ENDPOINT: 'https://a.invalid/otlp/\r\n' }, 'https://a.invalid/otlp/v1/traces'],
    [{ ...BASE, EXPORTER_OTLP_TRACES_ENDPOINT: 'http://b.invalid/in' }, 'http://b.invalid/in'],
    [{ ...BASE, EXPORTER_OTLP_TRACES_ENDPOINT: '' }, 'http://collector.invalid:4318/v1/traces'],
    [{ EXPORTER_OTLP_ENDPOINT: '' }, undefined],
    [{ ...BASE, SDK_DISABLED: 'TRUE' }, undefined],
    [{ ...BASE, TRACES_EXPORTER: 'none' }, undefined],
  ])('%j: the endpoint is %s', (variables, endpoint) => {
    const { options, warnings } = read(variables)
    expect([options?.endpoint, warnings]).toEqual([endpoint, []])
  })

  test('headers and attributes: are decoded, and the more specific variable wins', () => {
    const { options } = read({
      ...BASE,
      EXPORTER_OTLP_HEADERS: 'other=1',
      EXPORTER_OTLP_TRACES_HEADERS: 'authorization=Basic%20YQ==, team = pets,',
      RESOURCE_ATTRIBUTES: 'service.name=a,zone=x%2Cy',
      SERVICE_NAME: 'db',
    })
    expect(options?.headers).toEqual({ authorization: 'Basic YQ==', team: 'pets' })
    expect(options?.resource).toEqual({ 'service.name': 'db', zone: 'x,y' })
  })

  test('certificates, compression and the timeout: become options', () => {
    const { options, warnings } = read({
      EXPORTER_OTLP_ENDPOINT: 'https://collector.invalid',
      EXPORTER_OTLP_CERTIFICATE: 'other.crt',
      EXPORTER_OTLP_TRACES_CERTIFICATE: 'ca.crt',
      EXPORTER_OTLP_CLIENT_CERTIFICATE: 'node.crt',
      EXPORTER_OTLP_CLIENT_KEY: 'node.key',
      EXPORTER_OTLP_COMPRESSION: 'GZIP',
      EXPORTER_OTLP_TIMEOUT: '2500',
      EXPORTER_OTLP_METRICS_TIMEOUT: '1',
    })
    const files = { caFile: 'ca.crt', certFile: 'node.crt', keyFile: 'node.key' }
    expect(options).toMatchObject({ ...files, compression: 'gzip', timeoutMs: 2_500 })
    expect(warnings).toEqual([])
  })

  test.each([
    ['EXPORTER_OTLP_PROTOCOL', 'none of http/json'],
    ['EXPORTER_OTLP_TRACES_COMPRESSION', 'none of gzip, none'],
    ['EXPORTER_OTLP_TIMEOUT', 'not a number'],
    ['EXPORTER_OTLP_CLIENT_KEY', 'https://'],
    ['SDK_DISABLED', 'none of true, false'],
    ['EXPORTER_OTLP_HEADER', 'no such setting'],
    ['TRACES_SAMPLER', 'no such setting'],
    ['BSP_SCHEDULE_DELAY', 'no such setting'],
  ])('%s cannot be used: traces as without it, and a warning', (name, reason) => {
    const { options, warnings } = read({ ...BASE, [name]: 'hush' })
    expect(options).toEqual(read(BASE).options)
    expect(warnings).toEqual([expect.stringMatching(`^OTEL_${name} is ignored: .*${reason}`)])
    expect(warnings[0]).not.toContain('hush')
  })

  test.each([
    [{ ...BASE, TRACES_EXPORTER: 'hush' }, /lacks otlp/],
    [{ EXPORTER_OTLP_ENDPOINT: 'https://a.invalid', EXPORTER_OTLP_CLIENT_KEY: 'hush' }, /both/],
    [{ ...BASE, EXPORTER_OTLP_PROTOCOL: 'grpc' }, /no gRPC/],
    [{ ...BASE, EXPORTER_OTLP_HEADERS: 'Bearer hush' }, /HEADERS is not a list/],
    [{ ...BASE, EXPORTER_OTLP_HEADERS: 'a=hush%' }, /HEADERS is not a list/],
    [{ ...BASE, EXPORTER_OTLP_HEADERS: 'a=hush%0A' }, /headers of traces/],
    [{ EXPORTER_OTLP_ENDPOINT: 'hush:4318' }, /must begin with http/],
  ])('%j: no traces, and a warning that quotes nothing', (variables, reason) => {
    const { options, warnings } = read(variables)
    expect([options, warnings]).toEqual([undefined, [expect.stringMatching(reason)]])
    expect(warnings[0]).not.toContain('hush')
  })
})
