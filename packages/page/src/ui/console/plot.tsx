/** A small plot of the last minutes. Its axis begins at zero, and a missing figure is a gap. */
import type { Health, PlotPoint } from '@kontiki/server/internal/console/messages.js'
import type { ComponentChildren, JSX } from 'preact'

const [width, height] = [300, 56]

interface PlotProps {
  readonly of: Health
  readonly field: Exclude<keyof PlotPoint, 'at'>
  readonly title: string
  readonly format: (value: number) => string
  /** Stands for a missing figure. */
  readonly none?: string
  /** The top of the axis, if it is fixed. */
  readonly limit?: number
  readonly children: ComponentChildren
}

/** Returns the whole minutes that the plots cover. A server that has just started has fewer. */
export function minutesOf({ points, at }: Health): number {
  return Math.min(5, Math.ceil((at - (points[0]?.at ?? at)) / 60_000)) || 1
}

export function Plot(props: PlotProps): JSX.Element {
  const { of, field, title, format, none = '–', limit, children } = props
  const spanMs = minutesOf(of) * 60_000
  const values = of.points.map((point) => point[field])
  const highest = Math.max(0, ...values.map((value) => value ?? 0))
  const top = Math.max(highest, limit ?? 0) || 1
  const runs: [x: number, y: number][][] = [[]]
  for (const { at, [field]: value } of of.points) {
    if (value === null) runs.push([])
    else runs.at(-1)?.push([width * (1 + (at - of.at) / spanMs), height * (1 - value / top)])
  }
  const drawn = runs.filter((run) => run.length > 0)
  // A single point is drawn by the round cap of an empty line.
  const line = drawn.map((run) => `M${run.join('L')}h0`).join('')
  const area = drawn.map((run) => `M${run.join('L')}V${height}H${run[0]?.[0]}Z`).join('')
  const last = values.at(-1)
  const scale = limit === undefined ? `peak ${format(highest)}` : `quota ${format(limit)}`
  return (
    <figure class={(last ?? 0) >= 0.9 * (limit ?? Infinity) ? 'box plot near' : 'box plot'}>
      <figcaption>
        <span>{title}</span>
        <small>{(limit !== undefined || highest > 0) && scale}</small>
        <strong>{last === undefined ? '–' : last === null ? none : format(last)}</strong>
      </figcaption>
      <svg viewBox={`0 0 ${width} ${height}`} preserveAspectRatio="none" aria-hidden="true">
        <path class="axis" d={`M0 ${height}H${width}`} />
        {limit !== undefined && (
          <path class="limit" d={`M0 ${height * (1 - limit / top)}H${width}`} />
        )}
        <path class="area" d={area} />
        <path d={line} />
      </svg>
      <small>{children}</small>
    </figure>
  )
}
