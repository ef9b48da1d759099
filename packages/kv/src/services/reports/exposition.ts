import { lowestMs, TIME_BUCKETS } from '../../base/telemetry/time-buckets'

/**
 * Prometheus' text format, version 0.0.4. Pure.
 * @see https://prometheus.io/docs/instrumenting/exposition_formats/
 */
export const EXPOSITION_TYPE = 'text/plain; version=0.0.4; charset=utf-8'

type Labels = Readonly<Record<string, string>>

export interface Sample {
  readonly labels?: Labels
  readonly value: number
}

export interface TimeSample {
  readonly labels?: Labels
  /** The count in each histogram bucket, as `time-buckets.ts` defines them. */
  readonly counts: Float64Array
  readonly sumMs: number
}

export type MetricSamples =
  | { readonly type: 'counter' | 'gauge'; readonly samples: readonly Sample[] }
  | { readonly type: 'histogram'; readonly samples: readonly TimeSample[] }

export type WrittenMetric = MetricSamples & { readonly name: string; readonly help: string }

/**
 * Prometheus stores a series for each histogram bucket, so only every fourth bucket bound is
 * exported. The first is that of bucket 12, 0.25 ms, and each further one is twice as high.
 */
const FIRST_BOUND = 12
const BOUND_STEP = 4

/** Metrics without samples are left out. */
export function writeExposition(metrics: readonly WrittenMetric[]): string {
  return metrics
    .filter(({ samples }) => samples.length > 0)
    .map((metric) => {
      const { name, help, type } = metric
      const lines =
        metric.type === 'histogram'
          ? metric.samples.flatMap((sample) => timeLines(name, sample))
          : metric.samples.map(({ labels, value }) => line(name, labels, value))
      return [`# HELP ${name} ${escaped(help)}`, `# TYPE ${name} ${type}`, ...lines, ''].join('\n')
    })
    .join('')
}

/**
 * Joins results of `writeExposition`. The format wants all series of a metric in one group, and
 * each series once, so a repeated series keeps its last value.
 */
export function mergeExpositions(texts: readonly string[]): string {
  const groups = new Map<string, Map<string, string>>()
  for (const block of texts.flatMap((text) => text.split(/(?<=\n)(?=# HELP )/))) {
    const [help = '', type = '', ...lines] = block.trimEnd().split('\n')
    const group = groups.get(type) ?? new Map([['', `${help}\n${type}`]])
    for (const each of lines) group.set(each.slice(0, each.lastIndexOf(' ')), each)
    groups.set(type, group)
  }
  return Array.from(groups.values(), (group) => `${[...group.values()].join('\n')}\n`).join('')
}

function timeLines(name: string, { labels, counts, sumMs }: TimeSample): string[] {
  const lines: string[] = []
  let count = 0
  for (let bucket = 0; bucket < TIME_BUCKETS; bucket += 1) {
    if (bucket >= FIRST_BOUND && (bucket - FIRST_BOUND) % BOUND_STEP === 0) {
      const le = String(lowestMs(bucket) / 1000)
      lines.push(line(`${name}_bucket`, { ...labels, le }, count))
    }
    count += counts[bucket]!
  }
  lines.push(line(`${name}_bucket`, { ...labels, le: '+Inf' }, count))
  lines.push(line(`${name}_sum`, labels, sumMs / 1000), line(`${name}_count`, labels, count))
  return lines
}

function line(name: string, labels: Labels = {}, value: number): string {
  const pairs = Object.entries(labels).map(
    ([label, text]) => `${label}="${escaped(text).replaceAll('"', '\\"')}"`,
  )
  return `${name}${pairs.length === 0 ? '' : `{${pairs.join()}}`} ${value}`
}

function escaped(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n')
}
