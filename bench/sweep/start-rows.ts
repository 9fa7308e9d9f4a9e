/** The group of short programs with one member, beside a Node process that does nothing. */
import { createItems } from './items.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const startGroup: SweepGroup = {
  name: 'start',
  size: 1,
  step: 1,
  peer: { name: 'node alone' },
  measure,
}

async function measure(trial: Trial): Promise<void> {
  const importStore = `import { openStore } from '${import.meta.resolve('kontiki')}'`
  const importBoth = `${importStore}
    import { defineDatabase } from '${import.meta.resolve('kontiki/sqlite')}'`
  const put = `${importStore}
    const store = await openStore({ dataDir: 'keys' })
    await store.put('a', 1)
    await store.close()`
  const insert = `${importBoth}
    const db = defineDatabase({ migrations: ['${createItems}'] })
    const store = await openStore({ dataDir: 'sql', machines: { db } })
    await store.machines.db.run('INSERT INTO items (id) VALUES (NULL)')
    await store.close()`
  const timeProgram = (name: string, code: string): Promise<void> => {
    const command = [process.execPath, '--input-type=module', '-e', trial.isKontiki ? code : '']
    return trial.time(name, () => trial.command(command))
  }
  await timeProgram('import', importStore)
  await timeProgram('import with SQL', importBoth)
  for (const directory of ['new', 'again']) {
    await timeProgram(`open, put, close: ${directory}`, put)
    await timeProgram(`open, insert, close: ${directory}`, insert)
  }
}
