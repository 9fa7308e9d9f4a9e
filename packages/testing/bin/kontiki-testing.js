#!/usr/bin/env node
import { runTesting } from '../dist/commands/list.js'

await runTesting(process.argv.slice(2))
