export * from 'kontiki/linearizability'
