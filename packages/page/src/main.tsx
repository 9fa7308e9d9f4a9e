/** Starts the page: the console of a store, or the animation. Each loads only its own code. */
import { hasConsole } from './ui/shared/server.ts'
import './ui/shared/style.css'

const page = document.getElementById('page') as HTMLElement
const isConsole =
  hasConsole && location.search !== '?animation' && /^(#cluster|$)/.test(location.hash)
const loadApp = isConsole
  ? () => import('./ui/console/app.tsx')
  : () => import('./ui/lesson/app.tsx')
void loadApp().then(({ start }) => start(page))
