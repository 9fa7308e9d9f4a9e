// A data source for TypeORM's command line, which connects to a running cluster as a remote client:
//
//   SERVERS=10.0.0.1:7101 KONTIKI_SECRET=... npx typeorm migration:revert -d typeorm-cli.mjs
import { connectStore } from 'kontiki'
import { defineDatabase, typeormDataSource } from 'kontiki/sqlite'
import * as typeorm from 'typeorm'

const store = connectStore({
  servers: process.env.SERVERS,
  secret: process.env.KONTIKI_SECRET,
  machines: { db: defineDatabase() },
})
const options = { migrations: ['dist/migrations/*.js'] }
export const dataSource = typeormDataSource(store.machines.db, typeorm, options)

// Close the connection together with the data source, or the command does not exit.
const destroy = dataSource.destroy.bind(dataSource)
dataSource.destroy = () => destroy().finally(() => store.close())
