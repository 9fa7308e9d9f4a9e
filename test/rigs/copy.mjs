// Copies the built repository, to change the copy and run it. Programs in the copy load the copied
// packages, and everything else from the original node_modules.
import { cpSync, mkdirSync, readdirSync, readlinkSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'

const root = join(import.meta.dirname, '../..')

/** Copies these files and folders of the repository. `filter` selects what is copied of them. */
export function copyRepository(folder, parts, filter = () => true) {
  // The browser of the page's test is in a node_modules of its own. Bundled programs would not
  // contain the changes of the copy.
  const isCopied = (path) => {
    return basename(path) !== 'node_modules' && path !== join(root, 'bin/dist') && filter(path)
  }
  for (const part of parts)
    cpSync(join(root, part), join(folder, part), { recursive: true, filter: isCopied })
  // A change replaces one module, so the copy runs the modules and not their bundles.
  const library = join(folder, 'packages/kontiki')
  cpSync(join(library, 'compiled'), join(library, 'dist'), { recursive: true })
  const helper = join(folder, 'packages/sqlite/dist/bundled/helper-main.js')
  writeFileSync(helper, "import '../member/helper-main.js'\n")
  linkPackages('.', folder)
  linkPackages('@kontiki', folder)
}

/** Links to other packages are relative, so a copied link leads to the copied package. */
function linkPackages(scope, folder) {
  const original = join(root, 'node_modules', scope)
  const copy = join(folder, 'node_modules', scope)
  mkdirSync(copy, { recursive: true })
  for (const name of readdirSync(original)) {
    if (name === '@kontiki') continue
    const isOurs = scope === '@kontiki' || name === 'kontiki'
    if (isOurs) symlinkSync(readlinkSync(join(original, name)), join(copy, name))
    else symlinkSync(join(original, name), join(copy, name))
  }
}
