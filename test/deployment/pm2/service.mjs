// A web service as pm2 runs it: each request changes the store, and a task runs every 5 s.
import cluster from 'node:cluster'
import { appendFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { openStore } from 'kontiki'

const { PORT, STORE } = process.env
const store = await openStore(JSON.parse(STORE))

const note = ({ time }) => appendFileSync('runs.txt', `${time.getTime()}\n`)
const onError = (error) => {
  if (error.code !== 'MISSED_RUNS') appendFileSync('errors.txt', `${error.message}\n`)
  for (let at = 0; at < (error.count ?? 0); at++) {
    appendFileSync('missed.txt', `${error.first.getTime() + 5000 * at}\n`)
  }
}
store.every('tick', '*/5 * * * * *', note, { timeZone: 'Europe/Berlin', onError })

const server = createServer(async (_, response) => {
  const { revision } = await store.put('visits', process.pid)
  response.end(JSON.stringify({ pid: process.pid, revision }))
})

await store.ready()
server.listen(Number(PORT), '127.0.0.1', () => process.send('ready'))

process.once('SIGINT', () => {
  server.close(async () => {
    await store.close()
    appendFileSync('closed.txt', '.')
    cluster.worker.disconnect().once('disconnect', () => process.exit())
  })
})
