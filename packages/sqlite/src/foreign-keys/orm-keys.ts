/** An ORM object has one `PRAGMA foreign_keys`, because its own driver has one connection. */

import { droppedTable } from '../sql/dropped-table.ts'
import type { KeySetting } from '../sql/pragma.ts'
import type { Expectation } from './transaction-keys.ts'

interface OrmState {
  /** `leftOff` comes from a connection with other statements, and may be meant only for those. */
  setting: KeySetting | 'leftOff' | null
  readonly reservedWithOff: Set<OrmKeys>
  /** The number of pragmas that were meant for the ORM as a whole. */
  pragmaCount: number
}

/** The pragma of a `reserved` connection reaches the ORM at its release; a `runner`'s at once. */
type Role = 'orm' | 'reserved' | 'runner'

export class OrmKeys {
  readonly #orm: OrmState
  /**
   * A reserved connection has a copy from its start. With the ORM's own driver, later pragmas of
   * the ORM would wait for that connection, and so come last. Other roles have `#orm` itself.
   */
  readonly #ormAtStart: Readonly<OrmState>
  #role: Role
  #own: KeySetting | null = null
  #callCount = 0

  constructor(role: Role = 'orm', orm?: OrmState) {
    this.#role = role
    this.#orm = orm ?? { setting: null, reservedWithOff: new Set(), pragmaCount: 0 }
    this.#ormAtStart = role === 'reserved' ? { ...this.#orm } : this.#orm
  }

  acquire(role: 'reserved' | 'runner'): OrmKeys {
    return new OrmKeys(role, this.#orm)
  }

  get setting(): KeySetting {
    if (this.#role === 'reserved' && this.#own !== null) return this.#own
    return (this.#orm.setting ?? 'on') === 'on' ? 'on' : 'off'
  }

  /** Whether the keys are off by a pragma that is certainly meant for this connection. */
  get hasOwnOff(): boolean {
    const hasOffOfOrm = this.#orm.setting === 'off' && this.#ormAtStart.setting === 'off'
    return this.setting === 'off' && (this.#own === 'off' || hasOffOfOrm)
  }

  expectations(): (sql: string) => Expectation {
    const { setting } = this
    // A rebuild may run beside the connection that its program has reserved for the pragma.
    const mayMissOff = setting === 'on' && this.#own === null && this.#orm.reservedWithOff.size > 0
    return (sql) => (mayMissOff && droppedTable(sql) !== null ? 'unknown' : setting)
  }

  set(setting: KeySetting): void {
    this.noteUse()
    if (this.#role !== 'orm') this.#own = setting
    if (this.#role !== 'reserved') this.#share(setting, this.#role === 'orm')
    else if (setting === 'off') this.#orm.reservedWithOff.add(this)
    else this.#orm.reservedWithOff.delete(this)
  }

  setInitial(setting: KeySetting): void {
    this.#orm.setting ??= setting
  }

  noteUse(): void {
    this.#callCount += 1
  }

  release(): void {
    // Another caller's later pragma can have replaced that of a runner.
    if (this.#own === this.setting) this.#share(this.#own, this.#callCount === 1)
    this.#own = null
    this.#orm.reservedWithOff.delete(this)
    // Knex sends its last pragma after the release.
    if (this.#role === 'reserved') this.#role = 'runner'
  }

  #share(setting: KeySetting, isMeantForOrm: boolean): void {
    if (isMeantForOrm) this.#orm.pragmaCount += 1
    else if (this.#orm.pragmaCount !== this.#ormAtStart.pragmaCount) return
    const isLeft = setting === 'off' && !isMeantForOrm && this.#orm.setting !== 'off'
    this.#orm.setting = isLeft ? 'leftOff' : setting
  }
}
