/** A small plot of the last minutes. Its axis begins at zero, and a missing figure is a gap. */
import type { Health, PlotPoint } from '@kontiki/server/internal/console/messages.js'
import type { ComponentChildren, JSX } from 'preact'

const [width, height] = [300, 56]

interface PlotProps {
  readonly of: Health
  readonly field: Exclude<keyof PlotPoint, 'at'>
  readonly title: string
  readonly format: (value: number) => string
  /** The text to show if the latest value is missing. */
  readonly fallback?: string
  /** The plot is highlighted when its latest value reaches 90 % of this limit. */
  readonly limit?: number
  readonly children: ComponentChildren
}

/** Returns how many minutes the plots cover: five, or fewer if the server has just started. */
export function minutesCovered({ points, at }: Health): number {
  return Math.min(5, Math.ceil((at - (points[0]?.at ?? at)) / 60_000)) || 1
}

/** Returns an axis maximum of 2, 4 or 10 times a power of ten, so the midpoint is round too. */
function axisTop(highest: number, unit = 1): number {
  const power = unit * 10 ** Math.floor(Math.log10(Math.max(highest / unit, 1)))
  return power * ([1, 2, 4].find((step) => step * power >= Math.max(highest, 2)) ?? 10)
}

export function Plot(props: PlotProps): JSX.Element {
  const { of, field, title, format, fallback = '–', limit = Infinity, children } = props
  const minutes = minutesCovered(of)
  const values = of.points.map((point) => point[field])
  const highest = Math.max(0, ...values.map((value) => value ?? 0))
  const unit = field === 'bytes' ? 1024 ** Math.floor(Math.log2(Math.max(highest, 1)) / 10) : 1
  const top = Math.min(axisTop(highest, unit), Math.max(highest, limit))
  const runs: [x: number, y: number][][] = [[]]
  for (const { at, [field]: value } of of.points) {
    const x = width * (1 + (at - of.at) / (minutes * 60_000))
    if (value === null) runs.push([])
    else runs.at(-1)?.push([Math.max(0, x), height * (1 - value / top)])
  }
  const drawn = runs.filter((run) => run.length > 0)
  // `h0` adds a segment of length zero, whose round cap makes a single point visible.
  const line = drawn.map((run) => `M${run.join('L')}h0`).join('')
  const area = drawn.map((run) => `M${run.join('L')}V${height}H${run[0]?.[0]}Z`).join('')
  const last = values.at(-1)
  return (
    <figure class={(last ?? 0) >= 0.9 * limit ? 'box plot near' : 'box plot'}>
      <figcaption>
        <span>{title}</span>
        <strong>{last === undefined ? '–' : last === null ? fallback : format(last)}</strong>
      </figcaption>
      <small>{children}</small>
      <div class="chart">
        <div class="y-axis">
          <span>{format(top).replace('.0 ', ' ')}</span>
          <span>{format(top / 2).replace('.0 ', ' ')}</span>
          <span>0</span>
        </div>
        <svg viewBox={`0 0 ${width} ${height}`} preserveAspectRatio="none" aria-hidden="true">
          <path class="grid" d={`M0 0H${width}M0 ${height / 2}H${width}`} />
          <path class="axis" d={`M0 0V${height}H${width}`} />
          <path class="area" d={area} />
          <path d={line} />
        </svg>
        <div class="x-axis">
          <span>{minutes} min ago</span>
          <span>now</span>
        </div>
      </div>
    </figure>
  )
}
