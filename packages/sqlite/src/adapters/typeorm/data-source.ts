/** A data source for TypeORM. It extends the classes of the version that a program has. */
import type { Database } from '../../client/database.ts'
import { type AdapterSettings, adapterSettings } from '../../session/binding.ts'
import { checkDatabase, openSession } from '../../session/session.ts'
import { refusal, SqlError } from '../../sql/errors.ts'
import { statementsOf } from '../../sql/sql-text.ts'
import { MigrationScope } from '../migration-scope.ts'
import { betterSqlite3, sqlite3 } from '../native-drivers.ts'
import { OrmConnection } from '../orm-connection.ts'
import { type EntityMerger, type GeneratingDriver, mergeIds, offerIds } from './inserted-ids.ts'
import { type TransactionStarter, watchCallbacks } from './nesting.ts'
import {
  type RunnerClass,
  type RunnerClasses,
  type RunnerContext,
  type RunnerSource,
  runnerClass,
} from './runner.ts'

interface Options {
  readonly type?: string
  readonly database?: string
  readonly key?: string
  readonly readonly?: boolean
  readonly maxQueryExecutionTime?: number
  readonly migrationsTransactionMode?: string
  readonly cache?: unknown
  readonly prepareDatabase?: (connection: object) => unknown
}

interface DataSource extends RunnerSource {
  readonly options: Options
  readonly driver: GeneratingDriver & { createQueryRunner(): object }
  readonly queryResultCache?: unknown
  setOptions(options: Options): unknown
  createEntityManager(runner?: object): EntityMerger & TransactionStarter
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
  const adapter = createAdapter('typeormDataSource', db, typeorm, options ?? {}, settings)
  const { context } = adapter
  const dataSource = new (dataSourceClass(context.typeorm.DataSource, context.migrations))(
    adapter.options,
  )
  connectDriver({ ...context, dataSource })
  return dataSource as InstanceType<Module['DataSource']>
}

/**
 * Returns options for a framework that calls `new DataSource` of TypeORM 0.3 or 1 itself. The
 * arguments are those of `typeormDataSource`. The framework must keep `cache` and `driver`.
 *
 * @example
 * ```ts
 * const config = { dbConnectionOptions: typeormOptions(db, typeorm, { migrations }) }
 * ```
 */
export function typeormOptions<
  Module extends { readonly DataSource: new (options: never) => unknown },
>(
  db: Database,
  typeorm: Module,
  options?: Partial<ConstructorParameters<Module['DataSource']>[0]>,
  settings: AdapterSettings = {},
): ConstructorParameters<Module['DataSource']>[0] {
  const given: Options = options ?? {}
  const create = () => createAdapter('typeormOptions', db, typeorm, given, settings)
  const connected = new WeakSet<DataSource>()
  // This is the only option to which TypeORM's constructor passes the new data source.
  const provider = (dataSource: DataSource): unknown => {
    // `setOptions` calls the provider again.
    if (!connected.has(dataSource)) adopt(dataSource, create().context)
    connected.add(dataSource)
    return createCache(dataSource, given.cache)
  }
  const cache = { ...Object(given.cache), provider }
  // SQLite cannot open a directory, so no file is used even if both other options are dropped.
  return { ...create().options, database: '.', cache } as never
}

type AdapterContext = Omit<RunnerContext, 'dataSource'> & { readonly typeorm: Typeorm }

/** Checks the arguments, and returns TypeORM's options and the state of one data source. */
function createAdapter(
  name: string,
  db: Database,
  module: unknown,
  given: Options,
  settings: AdapterSettings,
): { readonly options: Options; readonly context: AdapterContext } {
  checkDatabase(name, db)
  const { nativeValues = false, ...ofTransactions } = adapterSettings(name, settings)
  // TypeORM does not export its version, so the adapter checks for the parts that it uses.
  checkFunctions(module, usedExports)
  const typeorm = module as Typeorm
  const options = withPlaceholders(given)
  if (given.type === 'better-sqlite3' && settings?.nativeValues === undefined) {
    const choice = 'true to bind numbers as that driver does (5 / 2 is 2.5), or false for integers'
    const problem = `with the type better-sqlite3, ${name} needs nativeValues in its last argument`
    throw new SqlError('BAD_INPUT', `${problem}: ${choice}`)
  }
  const native = options.type === 'sqlite' ? sqlite3 : betterSqlite3
  const session = openSession(db, ofTransactions)
  const migrations = new MigrationScope(db, session, (error, sql) => {
    return new typeorm.QueryFailedError(sql, [], native.errorOf(error))
  })
  return { options, context: { typeorm, session, migrations, native, nativeValues } }
}

/** Connects a data source whose constructor is still running. */
function adopt(dataSource: DataSource, context: AdapterContext): void {
  if (!(dataSource instanceof context.typeorm.DataSource)) {
    const problem =
      'typeormOptions has received a different copy of TypeORM than the framework uses'
    throw new SqlError('BAD_INPUT', problem)
  }
  const Base = dataSource.constructor as Typeorm['DataSource']
  Object.setPrototypeOf(dataSource, dataSourceClass(Base, context.migrations).prototype)
  Object.assign(dataSource, { manager: dataSource.createEntityManager() })
  connectDriver({ ...context, dataSource })
}

/** Returns the query cache that TypeORM creates for the program's own option `cache`, if any. */
function createCache(dataSource: DataSource, cache: unknown): unknown {
  if (!cache) return undefined
  const { options } = dataSource
  // `setOptions` changes the options, which other data sources can share.
  Object.assign(dataSource, { options: { ...options } }).setOptions({ cache })
  return Object.assign(dataSource, { options }).queryResultCache
}

const usedExports = [
  'DataSource',
  'QueryResult',
  'QueryFailedError',
  'QueryRunnerAlreadyReleasedError',
  'CannotExecuteNotConnectedError',
]

function checkFunctions(owner: unknown, names: readonly string[]): void {
  const missing = names.find((name) => typeof Object(owner)[name] !== 'function')
  if (missing === undefined) return
  const wanted = "TypeORM 0.3 or 1, from `import * as typeorm from 'typeorm'`"
  throw new SqlError('BAD_INPUT', `the adapter needs ${wanted}; this one has no ${missing}`)
}

/** Adds the options that TypeORM requires. With a `driver`, it loads no native module. */
function withPlaceholders(options: Options): Options & { readonly driver: object } {
  const { type = 'better-sqlite3', database = 'kontiki' } = options
  if (type !== 'better-sqlite3' && type !== 'sqlite') {
    const remedy = "leave it out, or use 'better-sqlite3'"
    throw new SqlError('BAD_INPUT', `the adapter cannot use the type ${type}: ${remedy}`)
  }
  const unsupported = (['key', 'readonly'] as const).find((name) => options[name])
  if (unsupported) throw refusal(`TypeORM's option ${unsupported}`, 'the adapter opens no file')
  return { ...options, type, database, driver: UnusableDriver }
}

/** TypeORM uses this driver only in a data source that the adapter has not connected. */
class UnusableDriver {
  static readonly Database = UnusableDriver
  static readonly verbose = (): object => UnusableDriver

  constructor() {
    const remedy =
      'call typeormDataSource, or use typeormOptions and keep the option cache that it sets'
    throw refusal('a DataSource that is not connected to Kontiki', remedy)
  }
}

/** Makes each call that reads and then changes the schema one exclusive transaction. */
function dataSourceClass(
  Base: Typeorm['DataSource'],
  migrations: MigrationScope,
): Typeorm['DataSource'] {
  return class DataSource extends Base {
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

    override createEntityManager(runner?: object): EntityMerger & TransactionStarter {
      const manager = super.createEntityManager(runner)
      mergeIds(manager)
      watchCallbacks(manager)
      return manager
    }
  }
}

function connectDriver(context: RunnerContext & { readonly dataSource: DataSource }): void {
  const { dataSource, session, migrations } = context
  const { driver } = dataSource
  const ownRunner = driver.createQueryRunner()
  checkFunctions(ownRunner, ['recreateTable', 'beforeMigration', 'loadPragmaRecords'])
  const Runner = runnerClass(ownRunner.constructor as RunnerClass, context)
  offerIds(driver)
  Object.assign(driver, {
    queryRunner: undefined,
    databaseConnection: nativeConnection(),
    createQueryRunner: () => new Runner(driver),
    async connect(): Promise<void> {
      const statements: string[] = []
      const exec = (script: string) => void statements.push(...statementsOf(script))
      const pragma = (text: string) => exec(`PRAGMA ${text}`)
      await dataSource.options.prepareDatabase?.({ ...nativeConnection(), exec, pragma })
      // TypeORM's own driver turns foreign keys on after this hook.
      const connection = new OrmConnection(session.separate(), migrations)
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
