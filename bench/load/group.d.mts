/** The types of group.mjs. */

export class Group {
  static start(program: string, settings: object, count?: number): Promise<Group>
  ask<Answer>(number: number, ask: string, more?: object): Promise<Answer>
  find(ask: string): Promise<number>
  stop(): Promise<void>
}

export function answerParent(answers: Readonly<Record<string, (message: never) => unknown>>): void

export function makeDirectory(name: string): string
