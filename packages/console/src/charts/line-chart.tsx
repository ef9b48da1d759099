import { useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { NONE } from '../format'

export interface Line {
  readonly label: string
  /** A class of the stylesheet that sets the colour. */
  readonly tone: 'read' | 'write' | 'failure'
  readonly values: readonly (number | null)[]
}

interface LineChartProps {
  readonly title: string
  /** Milliseconds since 1970, one for each value of a line. */
  readonly times: readonly number[]
  readonly lines: readonly Line[]
  format(value: number): string
  /** Changes whenever the colour theme does, so that the chart is drawn again. */
  readonly theme: number
}

const HEIGHT = 180
/** The allowed steps of the time axis. Its labels show whole seconds, so no step is shorter. */
const TIME_STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600].map((seconds) => seconds * 1_000)

/** A chart of lines over time. The legend shows the values under the pointer, or the latest. */
export function LineChart({ title, times, lines, format, theme }: LineChartProps) {
  const place = useRef<HTMLDivElement>(null)
  const legend = useRef<HTMLDListElement>(null)
  const chart = useRef<uPlot>(undefined)
  const [pointed, setPointed] = useState<number>()
  const data = [times, ...lines.map(({ values }) => values)] as uPlot.AlignedData
  const latest = useRef(data)
  latest.current = data

  // uPlot cannot change its colours, so a change of the theme needs a new chart.
  useEffect(() => {
    const element = place.current!
    const swatches = [...legend.current!.querySelectorAll('.swatch')]
    const { color: ink } = getComputedStyle(element)
    const line = getComputedStyle(element).borderTopColor
    const axis: uPlot.Axis = {
      stroke: ink,
      font: '12px system-ui, sans-serif',
      grid: { stroke: line, width: 1 },
      ticks: { show: false },
    }
    const made = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        ms: 1,
        legend: { show: false },
        cursor: { y: false, drag: { setScale: false }, points: { size: 6 } },
        scales: { y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] } },
        axes: [
          {
            ...axis,
            incrs: TIME_STEPS_MS,
            values: (_, ticks) => ticks.map(clockTime),
            space: 80,
            size: 30,
          },
          { ...axis, values: (_, ticks) => ticks.map(format), size: 64 },
        ],
        series: [
          {},
          ...swatches.map((swatch) => ({
            stroke: getComputedStyle(swatch).backgroundColor,
            width: 2,
            points: { show: false },
          })),
        ],
        hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? undefined)] },
      },
      latest.current,
      element,
    )
    chart.current = made
    const resizing = new ResizeObserver(() => {
      made.setSize({ width: element.clientWidth, height: HEIGHT })
    })
    resizing.observe(element)
    return () => {
      resizing.disconnect()
      made.destroy()
    }
  }, [theme])

  useEffect(() => chart.current?.setData(latest.current), [times])

  const at = pointed ?? times.length - 1
  return (
    <figure class="chart">
      <figcaption>{title}</figcaption>
      <dl class="legend" ref={legend}>
        {lines.map(({ label, tone, values }) => (
          <div key={label}>
            <dt>
              <span class={`swatch ${tone}`} />
              {label}
            </dt>
            <dd>{values[at] === null || values[at] === undefined ? NONE : format(values[at])}</dd>
          </div>
        ))}
      </dl>
      <div class="plot" ref={place} aria-hidden="true" />
    </figure>
  )
}

function clockTime(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8)
}
