#!/usr/bin/env node
// Maelstrom starts its nodes without arguments: this is `kontiki maelstrom`.
process.argv.splice(2, 0, 'maelstrom')
await import('./kontiki.js')
