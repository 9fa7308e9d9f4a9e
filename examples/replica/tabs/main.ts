// One of three tabs that share a counter. Each tab takes the first name that no other tab has.
import { openReplica, type ReplicaTransport } from 'kontiki/replica'
import { Counter } from '../counter.ts'
import { indexedDbStorage } from './indexeddb-storage.ts'

const voters = ['a', 'b', 'c']

function show(element: string, text: string): void {
  document.getElementById(element)?.replaceChildren(text)
}

/** The tab holds the lock until it is closed, so no two tabs use one storage. */
function takeName(id: string): Promise<boolean> {
  return new Promise((resolve) => {
    navigator.locks.request(`counter-${id}`, { ifAvailable: true }, (lock) => {
      resolve(lock !== null)
      return lock && new Promise(() => {})
    })
  })
}

/** Every tab gets every message. A member ignores those for the others. */
function broadcastTransport(): ReplicaTransport {
  const channel = new BroadcastChannel('counter')
  return {
    send: (_to, message) => channel.postMessage(message),
    listen: (receive) => channel.addEventListener('message', ({ data }) => receive(data)),
    close: () => channel.close(),
  }
}

async function run(id: string): Promise<void> {
  // Otherwise the browser may delete the data when space is short. It can ask the user, or refuse.
  void navigator.storage.persist()
  const counter = new Counter()
  const replica = await openReplica({
    id,
    voters,
    stateMachine: counter,
    storage: await indexedDbStorage(`counter-${id}`),
    transport: broadcastTransport(),
  })
  const render = (): void => {
    const { role, term, cluster } = replica.status()
    show('member', id)
    show('role', role)
    show('term', String(term))
    show('value', String(counter.value))
    show('note', cluster?.waiting ? 'Open this page in three tabs.' : '')
  }
  replica.on('commit', render)
  replica.on('role', render)
  replica.on('error', (error) => show('note', error.message))
  document.querySelector('button')?.addEventListener('click', () => {
    replica.propose(1).catch((error: Error) => show('note', error.message))
  })
  render()
}

async function main(): Promise<void> {
  for (const id of voters) if (await takeName(id)) return run(id)
  show('note', 'Three other tabs are open already.')
}

main().catch((error: Error) => show('note', error.message))
