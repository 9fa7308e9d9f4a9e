/** A server of the group `machine`. Its arguments are its id and the list of servers. */
import { openServer } from 'kontiki'
import { seats } from './seats.ts'

const [id, servers] = process.argv.slice(2) as [string, string]

await openServer({ id, servers, dataDir: id, bootstrap: true, machine: seats })
