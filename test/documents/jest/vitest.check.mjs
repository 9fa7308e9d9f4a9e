// Runs the checks with Vitest.
import * as kontiki from 'kontiki'
import { serveConsole } from 'kontiki/console'
import * as sqlite from 'kontiki/sqlite'
import * as testing from 'kontiki/testing'
import checks from './checks.cjs'

checks(globalThis, globalThis.vi, { ...kontiki, ...sqlite, serveConsole }, testing)
