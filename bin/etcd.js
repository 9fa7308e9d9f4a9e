#!/usr/bin/env node
import { load } from './load.js'

const { main } = await load('etcd-program/flags.js', 'packages/server')
await main(process.argv.slice(2))
