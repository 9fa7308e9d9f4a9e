// Loaded into a process before anything else. It kills the process with SIGKILL after the file
// operation whose number is in KILL_AFTER. Only operations that change a file or a name count.
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

let left = Number(process.env.KILL_AFTER)
let last = ''
let repeats = 0

function count(name, [target, flags]) {
  if (name === 'open' && !/^[wa]/.test(flags)) return
  if (name.startsWith('write') && (target === 1 || target === 2)) return
  // A segment is filled with many equal writes, of which the first two count.
  const operation = `${name} ${typeof target === 'object' ? '' : target}`
  repeats = operation === last ? repeats + 1 : 0
  last = operation
  if (repeats < 2 && --left === 0) process.kill(process.pid, 'SIGKILL')
}

function wrapSync(owner, name, key) {
  const original = owner[key]
  owner[key] = (...args) => {
    const result = original(...args)
    count(name, args)
    return result
  }
}

function wrapCallback(owner, name) {
  const original = owner[name]
  const wrapped = (...args) => {
    const done = args.pop()
    return original(...args, (...results) => {
      count(name, args)
      done(...results)
    })
  }
  owner[name] = Object.defineProperties(wrapped, Object.getOwnPropertyDescriptors(original))
}

function wrapPromise(owner, name) {
  const original = owner[name]
  if (original === undefined) return
  owner[name] = async function (...args) {
    const result = await original.apply(this, args)
    count(name, args)
    return result
  }
}

const handle = await fs.promises.open(process.execPath)
wrapPromise(Object.getPrototypeOf(handle), 'writeFile')
await handle.close()
for (const name of 'mkdir open write writev writeFile copyFile rename unlink rm rmdir'.split(' ')) {
  wrapSync(fs, name, `${name}Sync`)
  wrapCallback(fs, name)
  wrapPromise(fs.promises, name)
}
syncBuiltinESMExports()
