import { LineChart } from '../../charts/line-chart'
import type { TrafficHistory } from '../../charts/use-traffic'
import { formatLatency, shorten } from '../../format'
import { ProblemNote } from '../../parts/problem-note'

interface TrafficChartsProps {
  readonly traffic: TrafficHistory
  /** Changes whenever the colour theme does, so that the charts are drawn again. */
  readonly theme: number
}

export function TrafficCharts({ traffic, theme }: TrafficChartsProps) {
  const { moments, problem } = traffic
  const times = moments.map(({ atMs }) => atMs)
  return (
    <section aria-labelledby="traffic-title">
      <h2 id="traffic-title">Traffic</h2>
      {problem?.status === 404 ? (
        <p class="quiet">This node does not report its traffic.</p>
      ) : (
        <>
          {problem !== undefined && <ProblemNote problem={problem} />}
          <div class="charts">
            <LineChart
              title="Requests per second"
              theme={theme}
              times={times}
              format={shorten}
              lines={[
                {
                  label: 'Reads',
                  tone: 'read',
                  values: moments.map(({ rates }) => rates?.reads ?? null),
                },
                {
                  label: 'Writes',
                  tone: 'write',
                  values: moments.map(({ rates }) => rates?.writes ?? null),
                },
                {
                  label: 'Failures',
                  tone: 'failure',
                  values: moments.map(({ rates }) => rates?.failures ?? null),
                },
              ]}
            />
            <LineChart
              title="Latency: 99th percentile of the slowest node"
              theme={theme}
              times={times}
              format={formatLatency}
              lines={[
                {
                  label: 'Reads',
                  tone: 'read',
                  values: moments.map(({ readP99Ms }) => readP99Ms),
                },
                {
                  label: 'Writes',
                  tone: 'write',
                  values: moments.map(({ writeP99Ms }) => writeP99Ms),
                },
              ]}
            />
          </div>
        </>
      )}
    </section>
  )
}
