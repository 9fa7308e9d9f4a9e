/**
 * Draws a history and its verdict as one self-contained HTML page, without scripts, fonts, images
 * or network access. It shows a row per client, the longest linearization found with the state
 * after each operation, and the point of failure.
 */
import type { CheckResult, PartitionResult } from './checker.ts'
import type { Diagnosis, LinearizedOperation } from './diagnosis.ts'
import type { History, RecordedOperation } from './history.ts'
import type { Model } from './model.ts'
import { describeOperation, explain, shorten } from './report.ts'

export interface PictureSubject<State, Input, Output> {
  /** The heading of the page, such as the name of the file or the seed of the run. */
  readonly title: string
  readonly model: Model<State, Input, Output>
  readonly history: History<Input, Output>
  readonly result: CheckResult<State, Input, Output>
  /** The diagnosis of the result; null unless the result is illegal. */
  readonly diagnosis: Diagnosis<State, Input, Output> | null
}

/**
 * Maximum number of partitions on a page. The failing one comes first, and the page mentions how
 * many are left out. With all keys of a long run, a browser would need minutes to show the page.
 */
export const partitionsDrawnMax = 20

/**
 * Returns the HTML page. It shows at most a few hundred operations of a partition.
 *
 * @example
 * ```ts
 * const subject = { title: 'test run', model: keyValueModel, history, result, diagnosis }
 * writeFileSync('history.html', drawPicture(subject))
 * ```
 */
export function drawPicture<State, Input, Output>(
  subject: PictureSubject<State, Input, Output>,
): string {
  const { title, model, history, result, diagnosis } = subject
  const words = explain(model, history, result, diagnosis)
  const partitions = sortPartitionsForDisplay(result.partitions, diagnosis)
  const [first, ...others] = partitions.slice(0, partitionsDrawnMax)
  const leftOut = partitions.length - Math.min(partitions.length, partitionsDrawnMax)
  return [
    '<!doctype html>',
    '<html lang="en"><head><meta charset="utf-8">',
    '<meta name="viewport" content="width=device-width, initial-scale=1">',
    `<meta http-equiv="Content-Security-Policy" content="${contentPolicy}">`,
    `<title>${escapeHtml(`${title}: ${result.verdict}`)}</title>`,
    `<style>${pageStyle}</style></head><body>`,
    `<header><h1>${escapeHtml(title)}</h1>`,
    `<p><span class="verdict ${result.verdict}">${result.verdict}</span>`,
    `for the model ${escapeHtml(model.name)}</p>`,
    explanationHtml(words),
    diagnosis === null ? '' : '<p><a href="#failure">Go to the point of failure</a></p>',
    `<p class="legend">${legend}</p></header>`,
    '<main>',
    first === undefined ? '' : sectionHtml(subject, first, diagnosis),
    ...others.map((partition) => collapsedSectionHtml(subject, partition)),
    leftOut === 0 ? '' : `<p class="legend">${leftOut} more partitions are not drawn.</p>`,
    '</main></body></html>',
    '',
  ].join('\n')
}

/** Forbids the page to load anything. Its style is inline. */
const contentPolicy = "default-src 'none'; style-src 'unsafe-inline'"

const legend =
  'Each client has a row, with the time from left to right; gaps are left out. A bar reaches ' +
  'from the call of an operation to its return. A bar without an end was never answered. The ' +
  'numbers show an order that explains the answers: each is at the moment when its operation ' +
  'takes effect, and the state after it is at the top. Dashed bars are not part of that order. ' +
  'Thick red borders mark answers that contradict each other, and ✗ the one that fits no order.'

function sortPartitionsForDisplay<State, Input, Output>(
  partitions: readonly PartitionResult<State, Input, Output>[],
  diagnosis: Diagnosis<State, Input, Output> | null,
): readonly PartitionResult<State, Input, Output>[] {
  const rank = (partition: PartitionResult<State, Input, Output>): number => {
    if (partition === diagnosis?.partition) return 0
    return ['illegal', 'unknown', 'unchecked', 'ok'].indexOf(partition.verdict) + 1
  }
  return [...partitions].sort((a, b) => rank(a) - rank(b))
}

/** Formats the explanation. Indented lines become a list. */
function explanationHtml(words: readonly string[]): string {
  return words
    .map((line) =>
      line.startsWith('  ')
        ? `<ul class="words"><li>${escapeHtml(line.trim())}</li></ul>`
        : `<p>${escapeHtml(line)}</p>`,
    )
    .join('\n')
    .replaceAll('</ul>\n<ul class="words">', '\n')
}

function sectionHtml<State, Input, Output>(
  { model }: PictureSubject<State, Input, Output>,
  partition: PartitionResult<State, Input, Output>,
  diagnosis: Diagnosis<State, Input, Output> | null,
): string {
  const heading =
    partition.key === '' ? '' : `<h2>${escapeHtml(headingOf(partition, diagnosis))}</h2>`
  return `<section>${heading}${new Timeline(model, partition, diagnosis).html()}</section>`
}

function collapsedSectionHtml<State, Input, Output>(
  { model }: PictureSubject<State, Input, Output>,
  partition: PartitionResult<State, Input, Output>,
): string {
  const heading = escapeHtml(headingOf(partition, null))
  const timeline = new Timeline(model, partition, null).html()
  return `<details><summary>${heading}</summary>${timeline}</details>`
}

function headingOf<State, Input, Output>(
  partition: PartitionResult<State, Input, Output>,
  diagnosis: Diagnosis<State, Input, Output> | null,
): string {
  // The diagnosis may blame a partition that `check` left undecided, if that one fails earlier.
  const verdict = diagnosis?.partition === partition ? 'illegal' : partition.verdict
  return `Partition ${JSON.stringify(partition.key)}: ${verdict}`
}

/** The point at which an operation of the linearization takes effect. */
interface EffectPoint<State, Input, Output> extends LinearizedOperation<State, Input, Output> {
  /** The position in the linearization, from 1. */
  readonly number: number
  readonly x: number
}

interface OperationBar<Input, Output> {
  readonly operation: RecordedOperation<Input, Output>
  readonly left: number
  readonly width: number
  readonly top: number
}

interface ProcessRow<Input, Output> {
  readonly process: string
  readonly top: number
  readonly height: number
  readonly bars: readonly OperationBar<Input, Output>[]
}

/** The distance between two adjacent events. All lengths are CSS pixels. */
const eventWidth = 24
const marginWidth = 20
const rowGap = 10
/** The first row shows the states. The rows of the clients are below it. */
const stateRowHeight = 48
const laneHeight = 50

/** Maximum length of texts in the picture. Tooltips and the table show more. */
const labelCharsMax = 24
const tableCharsMax = 300
/** Estimated widths in the page's fonts. The browser truncates a text that does not fit. */
const characterWidth = 7
const statePadding = 20
const labelPadding = 18

/**
 * The timeline of one partition: columns for events and for the points where operations take
 * effect, rows for clients, and lanes within a row where operations of one client overlap. An
 * unanswered operation overlaps all later ones. A table of the linearization follows the timeline.
 */
class Timeline<State, Input, Output> {
  readonly #model: Model<State, Input, Output>
  /** The operations to draw, sorted by call. */
  readonly #operations: readonly RecordedOperation<Input, Output>[]
  /** Number of operations that are not drawn. */
  readonly #hiddenCount: number
  readonly #linearization: readonly LinearizedOperation<State, Input, Output>[]
  /** The operation that fits into no order; null if no failure is known. */
  readonly #failure: RecordedOperation<Input, Output> | null
  /** The ids of the operations whose answers contradict each other. */
  readonly #conflictingIds: ReadonlySet<number>
  /** The ids of the operations in the linearization. */
  readonly #linearizedIds: ReadonlySet<number>
  /** The x position of each drawn event, by its position in the history. */
  readonly #xByPosition = new Map<number, number>()
  readonly #points: EffectPoint<State, Input, Output>[] = []
  #width = 0

  constructor(
    model: Model<State, Input, Output>,
    partition: PartitionResult<State, Input, Output>,
    diagnosis: Diagnosis<State, Input, Output> | null,
  ) {
    this.#model = model
    this.#failure = diagnosis?.failure ?? null
    this.#conflictingIds = new Set(diagnosis?.conflict.map(({ id }) => id))
    this.#operations = drawnOperations(partition.operations, this.#failure, this.#conflictingIds)
    this.#hiddenCount = partition.operations.length - this.#operations.length
    this.#linearization = diagnosis?.linearization ?? partition.search.linearization()
    this.#linearizedIds = new Set(this.#linearization.map(({ operation }) => operation.id))
  }

  html(): string {
    this.#placeColumns()
    const rows = this.#rows()
    const last = rows.at(-1)
    const height = last === undefined ? stateRowHeight : last.top + last.height
    const topOf = new Map(
      rows.flatMap(({ bars }) => bars.map((bar) => [bar.operation.id, bar.top])),
    )
    return [
      '<div class="scroller" role="region" tabindex="0" aria-label="Timeline of the clients">',
      '<div class="timeline">',
      namesHtml(rows),
      `<div class="canvas" style="width:${px(this.#width)};height:${px(height)}">`,
      this.#statesHtml(),
      ...rows.map((row) => this.#rowHtml(row)),
      ...this.#points.map((point) => pointHtml(point, topOf.get(point.operation.id) ?? 0)),
      this.#failureHtml(height),
      '</div></div></div>',
      this.#hiddenCount === 0
        ? ''
        : `<p class="legend">${this.#hiddenCount} operations further away are not drawn.</p>`,
      this.#tableHtml(),
    ].join('\n')
  }

  /**
   * Assigns x positions to events and effect points. Each effect point is placed as early as
   * possible: after its operation's call and all earlier points, and before the next event.
   */
  #placeColumns(): void {
    const waiting = this.#unplacedPoints()
    let x = marginWidth + this.#stateWidth(this.#model.init())
    const placePointsUpTo = (position: number): void => {
      while ((waiting[0]?.after ?? position) < position) {
        const { after: _, ...point } = waiting.shift() as (typeof waiting)[number]
        const labelWidth = this.#labelWidth(point.operation) - eventWidth
        const width = Math.max(this.#stateWidth(point.state), labelWidth)
        this.#points.push({ ...point, x: x + width / 2 })
        x += width
      }
    }
    for (const { position, operation } of eventsOf(this.#operations)) {
      placePointsUpTo(position)
      this.#xByPosition.set(position, x + eventWidth / 2)
      const isOpenCall =
        position === operation.callPosition && !this.#linearizedIds.has(operation.id)
      x += isOpenCall ? this.#labelWidth(operation) : eventWidth
    }
    placePointsUpTo(Number.POSITIVE_INFINITY)
    this.#width = x + eventWidth + marginWidth
  }

  /** Returns the effect points without x positions. Each must follow the event at `after`. */
  #unplacedPoints(): (Omit<EffectPoint<State, Input, Output>, 'x'> & { readonly after: number })[] {
    const drawn = new Set(this.#operations.map(({ id }) => id))
    let after = -1
    return this.#linearization.flatMap(({ operation, state }, i) => {
      after = Math.max(after, operation.callPosition)
      return drawn.has(operation.id) ? [{ after, number: i + 1, operation, state }] : []
    })
  }

  #rows(): readonly ProcessRow<Input, Output>[] {
    const byProcess = new Map<string, RecordedOperation<Input, Output>[]>()
    for (const operation of this.#operations) {
      const own = byProcess.get(operation.process)
      if (own === undefined) byProcess.set(operation.process, [operation])
      else own.push(operation)
    }
    // Clients with contradicting answers come first, since they explain the failure.
    const rank = (operations: readonly RecordedOperation<Input, Output>[]): number =>
      operations.some(({ id }) => this.#conflictingIds.has(id)) ? 0 : 1
    const sorted = [...byProcess].sort(
      ([a, ofA], [b, ofB]) => rank(ofA) - rank(ofB) || a.localeCompare(b, 'en', { numeric: true }),
    )
    let top = stateRowHeight
    return sorted.map(([process, operations]) => {
      const row = this.#row(process, operations, top)
      top += row.height
      return row
    })
  }

  #row(
    process: string,
    operations: readonly RecordedOperation<Input, Output>[],
    top: number,
  ): ProcessRow<Input, Output> {
    const xOf = (position: number): number =>
      this.#xByPosition.get(position) ?? this.#width - marginWidth
    const lanesFreeFrom: number[] = []
    const bars = operations.map((operation) => {
      const { callPosition, returnPosition } = operation
      const free = lanesFreeFrom.findIndex((position) => position <= callPosition)
      const lane = free < 0 ? lanesFreeFrom.length : free
      lanesFreeFrom[lane] = returnPosition
      const left = xOf(callPosition)
      return { operation, left, width: xOf(returnPosition) - left, top: top + lane * laneHeight }
    })
    return { process, top, height: lanesFreeFrom.length * laneHeight + rowGap, bars }
  }

  #stateText(state: State): string {
    return shorten(this.#model.describeState(state), labelCharsMax)
  }

  #stateWidth(state: State): number {
    return this.#stateText(state).length * characterWidth + statePadding
  }

  #labelText({ id, input, output }: RecordedOperation<Input, Output>): string {
    const label = shorten(this.#model.label(input, output), labelCharsMax)
    return id === this.#failure?.id ? `✗ ${label}` : label
  }

  #labelWidth(operation: RecordedOperation<Input, Output>): number {
    return this.#labelText(operation).length * characterWidth + labelPadding
  }

  #statesHtml(): string {
    const chip = (state: State, x: number, when: string): string => {
      const title = `${when}: ${shorten(this.#model.describeState(state), tableCharsMax)}`
      const text = escapeHtml(this.#stateText(state))
      return `<li class="state" style="left:${px(x)}" title="${escapeHtml(title)}">${text}</li>`
    }
    const initial = this.#model.init()
    const chips = this.#points.map(({ number, state, x }) => chip(state, x, `after ${number}`))
    chips.unshift(chip(initial, this.#stateWidth(initial) / 2 + 8, 'at first'))
    return `<ol class="states" aria-label="The state after each operation">${chips.join('')}</ol>`
  }

  #rowHtml({ process, top, bars }: ProcessRow<Input, Output>): string {
    const name = escapeHtml(`client ${process}`)
    const items = bars.map((bar) => this.#barHtml(bar)).join('')
    return `<ol class="row" style="--top:${px(top)}" aria-label="${name}">${items}</ol>`
  }

  #barHtml({ operation, left, width, top }: OperationBar<Input, Output>): string {
    const { id, output } = operation
    const classes = ['bar', this.#linearizedIds.has(id) ? 'placed' : 'left-out']
    if (output === undefined) classes.push('unanswered')
    if (this.#conflictingIds.has(id)) classes.push('conflict')
    if (id === this.#failure?.id) classes.push('failed')
    const title = describeOperation(this.#model, operation)
    const style = `left:${px(left)};top:${px(top + 6)};width:${px(Math.max(8, width))}`
    const label = escapeHtml(this.#labelText(operation))
    return (
      `<li class="${classes.join(' ')}" style="${style}" title="${escapeHtml(title)}">` +
      `${label}<span class="hidden">${escapeHtml(`: ${title}`)}</span></li>`
    )
  }

  #failureHtml(height: number): string {
    const x =
      this.#failure === null ? undefined : this.#xByPosition.get(this.#failure.returnPosition)
    if (x === undefined) return ''
    const style = `left:${px(x)};height:${px(height)}`
    const text = '<span>no order from here on</span>'
    return `<div class="failure" id="failure" style="${style}">${text}</div>`
  }

  #tableHtml(): string {
    const cells = (
      number: string,
      operation: RecordedOperation<Input, Output>,
      state: string,
    ): string =>
      [
        number,
        `client ${operation.process}`,
        shorten(this.#model.describe(operation.input, operation.output), tableCharsMax),
        operation.callWhere,
        operation.returnWhere === '' ? 'never answered' : operation.returnWhere,
        shorten(state, tableCharsMax),
      ]
        .map((text) => `<td>${escapeHtml(text)}</td>`)
        .join('')
    const rows = this.#linearization.map(({ operation, state }, i) => {
      return `<tr>${cells(String(i + 1), operation, this.#model.describeState(state))}</tr>`
    })
    if (this.#failure !== null) {
      rows.push(`<tr class="failed">${cells('✗', this.#failure, 'does not fit any order')}</tr>`)
    }
    const heads = ['', 'client', 'operation', 'called', 'returned', 'state after it']
    return (
      '<details><summary>The order as a table</summary><table><thead><tr>' +
      `${heads.map((head) => `<th scope="col">${head}</th>`).join('')}</tr></thead>` +
      `<tbody>${rows.join('\n')}</tbody></table></details>`
    )
  }
}

/** Returns the calls and returns in the order of the history. */
function eventsOf<Input, Output>(
  operations: readonly RecordedOperation<Input, Output>[],
): readonly { readonly position: number; readonly operation: RecordedOperation<Input, Output> }[] {
  return operations
    .flatMap((operation) => [
      { position: operation.callPosition, operation },
      { position: operation.returnPosition, operation },
    ])
    .filter(({ position }) => position !== Number.POSITIVE_INFINITY)
    .sort((a, b) => a.position - b.position)
}

function namesHtml(rows: readonly ProcessRow<unknown, unknown>[]): string {
  const names = rows.map(({ process, height }) => {
    return `<div style="height:${px(height)}">${escapeHtml(`client ${process}`)}</div>`
  })
  const states = `<div style="height:${px(stateRowHeight)}">state</div>`
  return `<div class="names" aria-hidden="true">${states}${names.join('')}</div>`
}

function pointHtml({ x, number }: EffectPoint<unknown, unknown, unknown>, barTop: number): string {
  const top = barTop + laneHeight - 22
  const threadTop = stateRowHeight - 12
  const thread = `left:${px(x)};top:${px(threadTop)};height:${px(top - threadTop)}`
  const dot = `left:${px(x)};top:${px(top - 4)}`
  return (
    `<div class="thread" style="${thread}"></div>` +
    `<div class="dot" aria-hidden="true" style="${dot}">${number}</div>`
  )
}

function px(length: number): string {
  return `${Math.round(length * 10) / 10}px`
}

/**
 * Maximum number of operations drawn per partition. With more, a browser would need seconds, and
 * the picture would be unreadable.
 */
const operationsDrawnMax = 400
/** How many operations that were called after the point of failure are drawn. */
const operationsDrawnAfterFailure = 50

/** Returns the operations around the failure, or the first ones if there is no failure. */
function drawnOperations<Input, Output>(
  operations: readonly RecordedOperation<Input, Output>[],
  failure: RecordedOperation<Input, Output> | null,
  conflict: ReadonlySet<number>,
): readonly RecordedOperation<Input, Output>[] {
  if (operations.length <= operationsDrawnMax) return operations
  if (failure === null) return operations.slice(0, operationsDrawnMax)
  const end = operations.filter((one) => one.callPosition < failure.returnPosition).length
  const first = Math.max(0, end - (operationsDrawnMax - operationsDrawnAfterFailure))
  return operations.filter(
    ({ id }, i) => (i >= first && i < end + operationsDrawnAfterFailure) || conflict.has(id),
  )
}

/** Escapes a text for use between tags and in quoted attributes. */
function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`)
}

/*
 * The style of the page, for light and dark mode. Colour is never the only way to mark something.
 */

const pageStyle = `
:root {
  color-scheme: light dark;
  --page: #fbfaf7; --ink: #1d232b; --faint: #59636f; --line: #d5d9de; --band: #f0f1ee;
  --placed: #d6e6f7; --placed-edge: #2a66a8; --open: #ffffff; --open-edge: #7b8590;
  --failed: #fbdad7; --failed-edge: #b3261e; --state: #fff3cf; --state-edge: #8a6d1a;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #14181d; --ink: #e8eaed; --faint: #a3adb8; --line: #333b45; --band: #1b2027;
    --placed: #17395c; --placed-edge: #7fb5ec; --open: #14181d; --open-edge: #8b96a2;
    --failed: #571c19; --failed-edge: #ff8a80; --state: #40361a; --state-edge: #e0bf5e;
  }
}
* { box-sizing: border-box; }
body {
  margin: 0 auto; padding: 1.5rem; max-width: 110rem; background: var(--page); color: var(--ink);
  font: 15px/1.5 system-ui, sans-serif;
}
h1 { font-size: 1.35rem; margin: 0 0 .5rem; overflow-wrap: anywhere; }
header p { margin: .35rem 0; }
h2 { font-size: 1.1rem; margin: 2rem 0 .5rem; }
a { color: var(--placed-edge); }
ul.words { margin: .25rem 0; padding-left: 1.25rem; }
.verdict {
  display: inline-block; padding: .1rem .6rem; border: 2px solid; border-radius: 1rem;
  font-weight: 600;
}
.verdict.illegal { color: var(--failed-edge); }
.verdict.ok { color: var(--placed-edge); }
.verdict.unknown { color: var(--state-edge); }
.legend { color: var(--faint); font-size: .87rem; max-width: 60rem; }
.scroller { overflow-x: auto; border: 1px solid var(--line); border-radius: 6px; }
.timeline { display: flex; width: max-content; }
.names {
  position: sticky; left: 0; z-index: 4; background: var(--page);
  border-right: 1px solid var(--line);
}
.names > div { padding: .4rem .8rem; white-space: nowrap; font-weight: 600; }
.canvas { position: relative; }
ol.row, ol.states { list-style: none; margin: 0; padding: 0; }
ol.row::before {
  content: ""; position: absolute; left: 0; right: 0; top: var(--top); height: 1px;
  background: var(--line);
}
li.bar {
  position: absolute; z-index: 1; height: 42px; padding: 0 5px;
  border: 1.5px solid var(--open-edge); border-radius: 4px;
  background: var(--open); font-size: 12px; line-height: 20px; white-space: nowrap;
  overflow: hidden; text-overflow: ellipsis;
}
li.bar.placed { background: var(--placed); border-color: var(--placed-edge); }
li.bar.left-out { border-style: dashed; color: var(--faint); }
li.bar.unanswered { border-right: 0; border-top-right-radius: 0; border-bottom-right-radius: 0; }
li.bar.conflict { border-width: 3px; line-height: 17px; border-color: var(--failed-edge); }
li.bar.failed { color: var(--ink); background: var(--failed); font-weight: 700; }
.dot {
  position: absolute; z-index: 2; min-width: 18px; height: 18px; padding: 0 4px;
  border-radius: 9px; transform: translateX(-50%);
  background: var(--placed-edge); color: var(--page); font-size: 11px; line-height: 18px;
  text-align: center;
}
.thread { position: absolute; width: 1px; background: var(--line); }
li.state {
  position: absolute; top: 12px; height: 24px; padding: 0 5px; transform: translateX(-50%);
  border: 1px solid var(--state-edge);
  border-radius: 4px; background: var(--state); font-size: 12px; line-height: 22px;
  text-align: center; white-space: nowrap;
}
.failure {
  scroll-margin: 6rem 24rem; position: absolute; z-index: 3; top: 0; width: 0;
  border-left: 3px solid var(--failed-edge);
}
.failure span {
  position: absolute; top: 10px; left: 4px; padding: 0 6px; white-space: nowrap;
  font-size: 12px; font-weight: 700;
  background: var(--page); color: var(--failed-edge); border: 1px solid; border-radius: 4px;
}
table { border-collapse: collapse; font-size: .87rem; margin: .5rem 0; }
th, td {
  text-align: left; padding: .2rem .9rem .2rem 0; border-bottom: 1px solid var(--line);
  overflow-wrap: anywhere; vertical-align: top;
}
tr.failed td { color: var(--failed-edge); font-weight: 700; }
summary { cursor: pointer; margin-top: .75rem; }
.hidden { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
@media print { .scroller { overflow: visible; } }
`
