#!/usr/bin/env node
import { load } from '../../../bin/load.js'

const { main } = await load('kontiki.js', 'packages/server')
await main(process.argv.slice(2))
