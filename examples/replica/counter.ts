// The state machine of both examples. A command is a number to add.
import type { StateMachine } from 'kontiki/replica'

export class Counter implements StateMachine<number, null, number> {
  value = 0

  apply(amount: number): number {
    this.value += amount
    return this.value
  }

  query(): number {
    return this.value
  }

  snapshot(): Uint8Array[] {
    return [new TextEncoder().encode(String(this.value))]
  }

  restore([bytes]: Iterable<Uint8Array>): void {
    this.value = Number(new TextDecoder().decode(bytes))
  }
}
