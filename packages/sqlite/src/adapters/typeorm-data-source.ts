/** A data source for TypeORM. It extends the classes of the version that a program has. */
import type { Database } from '../client/database.ts'
import { refusal, SqlError } from '../engine/errors.ts'
import { statementsOf } from '../engine/sql-text.ts'
import { type AdapterSettings, adapterSettings } from './binding.ts'
import { MigrationScope } from './migration-scope.ts'
import { betterSqlite3, sqlite3 } from './native-drivers.ts'
import { OrmConnection } from './orm-connection.ts'
import { checkDatabase, Session } from './session.ts'
import {
  type RunnerClass,
  type RunnerClasses,
  type RunnerContext,
  type RunnerSource,
  runnerClass,
} from './typeorm-runner.ts'
import {
  type EntityMerger,
  type GeneratingDriver,
  generateTemporaryIds,
  mergeTemporaryIds,
} from './typeorm-upserts.ts'

interface Options {
  readonly type?: string
  readonly database?: string
  readonly key?: string
  readonly readonly?: boolean
  readonly maxQueryExecutionTime?: number
  readonly migrationsTransactionMode?: string
  readonly prepareDatabase?: (connection: object) => unknown
}

interface DataSource extends RunnerSource {
  readonly options: Options
  readonly driver: GeneratingDriver & { createQueryRunner(): object }
  createEntityManager(runner?: object): EntityMerger
  runMigrations(options?: { readonly transaction?: string }): Promise<unknown>
  undoLastMigration(options?: object): Promise<void>
  showMigrations(): Promise<boolean>
  synchronize(dropBeforeSync?: boolean): Promise<void>
}

interface Typeorm extends RunnerClasses {
  readonly DataSource: new (options: object) => DataSource
}

/**
 * Returns a `DataSource` of TypeORM 0.3 or 1, which is not initialized yet. The second argument is
 * the module `typeorm`, and the third has the options of `new DataSource`.
 *
 * @example
 * ```ts
 * const dataSource = await typeormDataSource(db, typeorm, { entities, migrations }).initialize()
 * ```
 */
export function typeormDataSource<
  Module extends { readonly DataSource: new (options: never) => unknown },
>(
  db: Database,
  typeorm: Module,
  options?: Partial<ConstructorParameters<Module['DataSource']>[0]>,
  settings: AdapterSettings = {},
): InstanceType<Module['DataSource']> {
  checkDatabase('typeormDataSource', db)
  const { nativeValues = false, ...ofTransactions } = adapterSettings('typeormDataSource', settings)
  const classes = checkedModule(typeorm)
  const all = withPlaceholders(options ?? {})
  const native = all.type === 'sqlite' ? sqlite3 : betterSqlite3
  const session = new Session(db, ofTransactions)
  const migrations = new MigrationScope(db, session, (error, sql) => {
    return new classes.QueryFailedError(sql, [], native.errorOf(error))
  })
  const dataSource = new (dataSourceClass(classes, migrations))(all)
  connectDriver({ typeorm: classes, dataSource, session, migrations, native, nativeValues })
  return dataSource as InstanceType<Module['DataSource']>
}

const usedExports = [
  'DataSource',
  'QueryResult',
  'QueryFailedError',
  'QueryRunnerAlreadyReleasedError',
  'CannotExecuteNotConnectedError',
]

/** TypeORM does not export its version, so the adapter checks for the parts that it uses. */
function checkedModule(typeorm: unknown): Typeorm {
  checkFunctions(typeorm, usedExports)
  return typeorm as Typeorm
}

function checkFunctions(owner: unknown, names: readonly string[]): void {
  const missing = names.find((name) => typeof Object(owner)[name] !== 'function')
  if (missing === undefined) return
  const wanted = "TypeORM 0.3 or 1, from `import * as typeorm from 'typeorm'`"
  throw new SqlError('BAD_INPUT', `typeormDataSource needs ${wanted}; this one has no ${missing}`)
}

/** Adds the options that TypeORM requires. With a `driver`, it loads no native module. */
function withPlaceholders(options: Options): Options & { readonly driver: object } {
  const { type = 'better-sqlite3', database = 'kontiki' } = options
  if (type !== 'better-sqlite3' && type !== 'sqlite') {
    const remedy = "leave it out, or use 'better-sqlite3'"
    throw new SqlError('BAD_INPUT', `typeormDataSource cannot use the type ${type}: ${remedy}`)
  }
  const unsupported = (['key', 'readonly'] as const).find((name) => options[name])
  if (unsupported) throw refusal(`TypeORM's option ${unsupported}`, 'the adapter opens no file')
  return { ...options, type, database, driver: UnusableDriver }
}

/** Only a data source that was created from a copy of the options uses this driver. */
class UnusableDriver {
  static readonly Database = UnusableDriver
  static readonly verbose = (): object => UnusableDriver

  constructor() {
    const reason = 'they do not name the database; call typeormDataSource with them instead'
    throw refusal("new DataSource with another one's options", reason)
  }
}

/** Makes each call that reads and then changes the schema one exclusive transaction. */
function dataSourceClass(typeorm: Typeorm, migrations: MigrationScope): Typeorm['DataSource'] {
  return class DataSource extends typeorm.DataSource {
    override runMigrations(options?: { readonly transaction?: string }): Promise<unknown> {
      const mode = options?.transaction ?? this.options.migrationsTransactionMode ?? 'all'
      const onFailure = mode === 'all' ? 'rollback' : 'commit'
      return migrations.run(() => super.runMigrations(options), onFailure)
    }

    override undoLastMigration(options?: object): Promise<void> {
      return migrations.run(() => super.undoLastMigration(options))
    }

    /** This call creates the table of migrations if it is missing. */
    override showMigrations(): Promise<boolean> {
      return migrations.run(() => super.showMigrations())
    }

    override synchronize(dropBeforeSync?: boolean): Promise<void> {
      return migrations.run(() => super.synchronize(dropBeforeSync))
    }

    override createEntityManager(runner?: object): EntityMerger {
      return mergeTemporaryIds(super.createEntityManager(runner))
    }
  }
}

function connectDriver(context: RunnerContext & { readonly dataSource: DataSource }): void {
  const { dataSource, session, migrations } = context
  const { driver } = dataSource
  const ownRunner = driver.createQueryRunner()
  checkFunctions(ownRunner, ['recreateTable', 'beforeMigration', 'loadPragmaRecords'])
  const Runner = runnerClass(ownRunner.constructor as RunnerClass, context)
  generateTemporaryIds(driver)
  Object.assign(driver, {
    queryRunner: undefined,
    databaseConnection: nativeConnection(),
    createQueryRunner: () => new Runner(driver),
    async connect(): Promise<void> {
      const statements: string[] = []
      const exec = (script: string) => void statements.push(...statementsOf(script))
      const pragma = (text: string) => exec(`PRAGMA ${text}`)
      await dataSource.options.prepareDatabase?.({ ...nativeConnection(), exec, pragma })
      const connection = new OrmConnection(session.acquire(), migrations)
      for (const sql of statements) await connection.execute(sql)
    },
    async disconnect(): Promise<void> {},
  })
}

/** Stands in for the connection of better-sqlite3 or sqlite3, and refuses their usual calls. */
function nativeConnection(): object {
  const names = ['aggregate', 'backup', 'exec', 'function', 'loadExtension', 'pragma', 'prepare']
  const refuse = (name: string) => (): never => {
    const reason = 'there is none; use dataSource.query(), without custom functions or extensions'
    throw refusal(`${name}() of the native connection`, reason)
  }
  return Object.fromEntries([...names, 'all', 'get', 'run'].map((name) => [name, refuse(name)]))
}
