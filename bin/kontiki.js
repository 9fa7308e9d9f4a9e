#!/usr/bin/env node
import { load } from './load.js'

const { main, serverCommands } = await load('kontiki.js', 'packages/server')
const { courseCommands, testingCommandsWithAlpo } = await load('commands.js')
await main(process.argv.slice(2), [serverCommands, testingCommandsWithAlpo, courseCommands])
