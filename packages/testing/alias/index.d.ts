export * from 'kontiki/testing'
