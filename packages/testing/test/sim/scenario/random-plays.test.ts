/**
 * Random scenarios with all invariants: the servers must agree after all faults are removed, and
 * the text must give the same result when it runs again.
 */
import { test } from 'vitest'
import { expectRepeatablePlay } from './random-play.ts'

test.each([1, 2, 3, 4])('random scenario %i', expectRepeatablePlay)
