export * from 'kontiki/sqlite'
