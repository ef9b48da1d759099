/** A program with OpenTelemetry's own SDK. The variable CONTACT names a node. */
const { context, trace } = require('@opentelemetry/api')
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks')
const { OTLPTraceExporter } = require('@opentelemetry/exporter-trace-otlp-http')
const { BatchSpanProcessor, TracerProvider } = require('@opentelemetry/sdk-trace')
const { CassioClient } = require('@cassiopeia/client')

async function main() {
  const processor = new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })
  const provider = new TracerProvider({ spanProcessors: [processor] })
  trace.setGlobalTracerProvider(provider)
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())

  const tracer = trace.getTracer('cassiopeia')
  // A retry on a busy machine would add spans.
  const patience = { timeoutMs: 20_000, attemptTimeoutMs: 20_000 }
  const client = new CassioClient({ contactPoints: [process.env.CONTACT], tracer, ...patience })
  await client.connect()
  await trace.getTracer('shop').startActiveSpan('checkout', async (span) => {
    await client.set('cart:1', ['tea'], { consistency: 'ALL' })
    await client.update('orders', (count = 0) => count + 1)
    span.end()
  })
  await client.disconnect()
  await provider.shutdown()
}

void main()
