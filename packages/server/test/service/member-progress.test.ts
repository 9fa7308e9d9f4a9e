/** A member logs how far its start and its transfers are. */
import { channel } from 'node:diagnostics_channel'
import { expect, test, vi } from 'vitest'
import { MemberProgress } from '../../src/service/member-progress.ts'

const mebi = 1024 * 1024

test('each long step is logged, and only a slow start opens the early probes', () => {
  const [lines, onSlow] = [[] as string[], vi.fn()]
  let now = 0
  const log = { write: (_level: string, _event: string, line: string) => void lines.push(line) }
  const terminal = { isTTY: false, columns: 80, write: () => true }
  const progress = new MemberProgress(log, { onSlow, terminal, now: () => now })
  const look = (changes: object, lastApplied = 100): void => {
    const entries = { baseIndex: 0, tailIndex: 91, lastIndex: 100 }
    const options = { electionTimeoutMaxMs: 300 }
    const idle = { log: entries, options, commitIndex: 100, now: 0, receiving: null, role: {} }
    for (let looks = 0; looks < 2; looks++, now += 1000) {
      progress.poll({ state: { ...idle, ...changes } as never, lastApplied })
    }
  }
  const leading = (peer: object) => {
    const peers = new Map([['b', { id: 'b', contact: { at: 0 }, install: null, ...peer }]])
    return { role: { kind: 'leader', peers } }
  }
  now = 1000
  const checking = { step: 'checking the log', doneBytes: 8 * mebi, totalBytes: 80 * mebi }
  channel('kontiki:start').publish(checking)
  look({}, 20)
  look({})
  const snapshot = { lastIndex: 7, size: 80 * mebi }
  look({ receiving: { snapshot, bytesStored: 24 * mebi } })
  look(leading({ install: { snapshot, offset: 32 * mebi } }))
  look(leading({ matchIndex: 50 }))
  look(leading({ id: 'down', matchIndex: 60, contact: { at: -1000 } }))
  expect(lines.map((line) => line.replace(/ of .*/, ''))).toEqual([
    'checking the log: 10%',
    'applying the log: 20%',
    'the leader sends its snapshot through entry 7',
    'receiving the snapshot: 30%',
    'sending the snapshot to b: 40%',
    'sending the log to b: 50%',
  ])
  expect(onSlow).toHaveBeenCalledOnce()
})
