/** The operator's console: its header, the health line, and one of its views. */
import type { Health } from '@kontiki/server/internal/console/messages.js'
import { effect } from '@preact/signals'
import { type JSX, render } from 'preact'
import { clusterHash, token } from '../shared/server.ts'
import { ThemeButton } from '../shared/theme.tsx'
import { Confirmations } from './confirmation.tsx'
import { hasPort, health, isCurrent, pollHealth, refusal, unreachableSince } from './connection.ts'
import { Leases, Locks } from './coordination.tsx'
import { sentence, time } from './format.ts'
import { HealthLine, verdict } from './health.tsx'
import { Keys } from './keys.tsx'
import { Machines } from './machines.tsx'
import { Overview } from './overview.tsx'
import { linkTo, place } from './place.ts'
import { Queues } from './queues.tsx'
import { Tasks } from './tasks.tsx'
import './style.css'

const views = { Overview, Keys, Tasks, Queues, Locks, Leases, 'SQL and machines': Machines }

/** Returns a view's id for the URL: the last word of its title, in lowercase. */
function idOf(title: string): string {
  return title.replace(/.* /, '').toLowerCase()
}

export function start(page: HTMLElement): void {
  render(<App />, page)
  void pollHealth()
  // A background tab gets no updates, so its title omits the health.
  const setTitle = (): void => {
    const { line } = verdict()
    document.title = document.hidden ? 'Kontiki console' : `${line} – Kontiki console`
  }
  effect(setTitle)
  document.addEventListener('visibilitychange', setTitle)
  // The URL of a restarted server differs only in its hash, so opening it does not load the page.
  const firstToken = token()
  addEventListener('hashchange', () => token() !== firstToken && location.reload())
}

function App(): JSX.Element {
  const known = refusal.value === null ? health.value : null
  return (
    <>
      <header>
        <h1 class="mark">
          Kon<i>tiki</i>
        </h1>
        <nav class="sources" aria-label="Parts of the page">
          <a href={linkTo({ view: 'overview' })} aria-current="page">
            Console
          </a>
          {known?.isRoot !== false && hasPort.value && (
            <a href={`?animation${clusterHash()}`}>Animation</a>
          )}
          <a href="?animation#first-election">Simulation</a>
        </nav>
        <div class="right">
          {known?.user != null && <span class="soft user">{known.user}</span>}
          <ThemeButton />
        </div>
      </header>
      <main>
        <HealthLine />
        {known !== null && <Views health={known} />}
      </main>
      <Confirmations />
    </>
  )
}

function Views({ health }: { readonly health: Health }): JSX.Element {
  const all = Object.entries(views).filter(([name]) => name !== 'Leases' || health.isRoot)
  const chosen = all.find(([name]) => idOf(name) === place.value.view)
  const [title, View] = chosen ?? ['Overview', Overview]
  const { server, currentAt } = health
  const whyNoData = title === 'Overview' ? null : health.whyNoData
  const isOld = unreachableSince.value !== null || (title !== 'Overview' && !isCurrent.value)
  return (
    <>
      <div class="bar">
        <nav aria-label="Views">
          {all.map(([name]) => (
            <a key={name} href={linkTo({ view: idOf(name) })} aria-current={name === title}>
              {name}
            </a>
          ))}
        </nav>
      </div>
      {whyNoData !== null && (
        <p class="box empty no-data" role="alert">
          <b>The data is not available here.</b> {sentence(whyNoData)}
        </p>
      )}
      {isOld && whyNoData === null && unreachableSince.value === null && (
        <p class="outdated">
          Old data: this is the copy on {server}, which{' '}
          {currentAt === null ? 'has not caught up' : `was last current at ${time(currentAt)}`}.
        </p>
      )}
      {whyNoData === null && (
        <div class={isOld ? 'view old' : 'view'}>
          <View health={health} />
        </div>
      )}
    </>
  )
}
