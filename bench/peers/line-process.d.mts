/** The types of line-process.mjs. */
import { Program } from '@kontiki/testing/internal/process/index.js'

export class MissingPeer extends Error {}

export function buildDriver(name: string, needs: { source: string; packages: string }): string

export class LineProcess extends Program {
  constructor(program: string, parameters: readonly string[])
  ask<Answer>(ask: string, more?: object): Promise<Answer>
}
