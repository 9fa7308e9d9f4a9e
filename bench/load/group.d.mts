/** The types of group.mjs. */
import type { Program } from '@kontiki/testing/internal/process/index.js'

/** Resolves with the ports at which another host reaches these ports. */
export type Delayed = (ports: readonly number[]) => Promise<readonly number[]>

export class Group {
  readonly members: readonly Program[]
  readonly directory: string
  static start(program: string, settings: object, count?: number, delayed?: Delayed): Promise<Group>
  ask<Answer>(number: number, ask: string, more?: object): Promise<Answer>
  askAll<Answer>(ask: string, more?: object): Promise<Answer[]>
  restart(number: number, changes?: object): Promise<void>
  find(ask: string): Promise<number>
  stopAfter<Result>(action: () => Promise<Result>): Promise<Result>
  stop(): Promise<void>
}

export function answerParent(answers: Readonly<Record<string, (message: never) => unknown>>): void

export function makeDirectory(name: string): string

export function fromParent<Settings = unknown>(): Settings & {
  number: number
  ports: readonly number[]
  directory: string
  place: { id: string; servers: string; listen: string; dataDir: string; bootstrap: true }
}
