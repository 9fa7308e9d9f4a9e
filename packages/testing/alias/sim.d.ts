export * from 'kontiki/sim'
