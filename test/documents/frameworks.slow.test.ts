/** The Next.js app of docs/guide/frameworks.md, as it is printed there, and bundles of esbuild. */
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { installWithAllFeatures } from '../harness/packed-project.ts'
import { Program } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { readText } from '../tidy/tree.ts'

const guide = readText('docs/guide/frameworks.md')
const compileMs = 150_000
let project: string

beforeAll(async () => {
  project = await installWithAllFeatures(join(import.meta.dirname, 'next'))
}, 600_000)

afterAll(() => rmSync(project, { recursive: true, force: true, maxRetries: 10 }))

function write(path: string, text: string): void {
  mkdirSync(dirname(join(project, path)), { recursive: true })
  writeFileSync(join(project, path), text)
}

function start(...args: string[]): Program {
  const env = { NEXT_TELEMETRY_DISABLED: '1', NODE_ENV: undefined }
  const program = new Program(args, { cwd: project, env, hasGroup: true })
  onTestFinished(async () => void (await program.kill()))
  return program
}

describe('Next.js', () => {
  const route = 'app/api/visits/route.js'
  const next = (...args: string[]) => {
    return start(process.execPath, 'node_modules/next/dist/bin/next', ...args)
  }

  /** Returns the block of code that follows the name of a file in the guide. */
  function printed(path: string): string {
    const [, code = ''] = /```js\n(.*?)```/s.exec(guide.split(`\`${path}\``)[1] ?? '') ?? []
    expect(code, path).toContain('export')
    return code
  }

  function writeApp(...more: string[]): void {
    for (const path of ['.next', 'data']) rmSync(join(project, path), rmAll)
    for (const path of ['lib/store.js', route, 'app/page.js', ...more]) write(path, printed(path))
    const layout = '({ children }) => <html lang="en"><body>{children}</body></html>'
    write('app/layout.js', `const Layout = ${layout}\nexport default Layout`)
  }

  async function serve(command: string) {
    const [port] = await freePorts(1)
    const server = next(command, '--hostname', '127.0.0.1', '--port', String(port))
    const ask = (path: string, method = 'GET') => {
      return fetch(`http://127.0.0.1:${port}${path}`, { method }).then((answer) => answer.text())
    }
    await waitFor('the page', async () => (await ask('/')).includes('visits: 0'), compileMs)
    return { server, ask }
  }

  const rmAll = { recursive: true, force: true, maxRetries: 10 }

  test('in development, a page and a route share the member, also after an edit', async () => {
    // Without next.config.mjs, each bundle has a copy of the package: the harder case.
    writeApp()
    const { server, ask } = await serve('dev')
    expect(await ask('/api/visits', 'POST')).toBe('{"visits":1}')
    expect(await ask('/')).toContain('visits: 1')

    write('lib/store.js', `${printed('lib/store.js')}\nexport const edition = 2`)
    write(
      route,
      `import { KontikiError } from 'kontiki'
      import { edition, getStore } from '../../../lib/store.js'
      export async function GET() {
        const store = await getStore()
        const error = await store.put('', 1).catch((error) => error)
        const visits = await store.increment('visits')
        return Response.json({ edition, visits, isKnown: error instanceof KontikiError })
      }`,
    )
    const edited = async () => (await ask('/api/visits')).match(/^\{"edition.*/)?.[0]
    expect(await waitFor('the edited route', edited, compileMs)).toBe(
      '{"edition":2,"visits":2,"isKnown":true}',
    )
    expect(await ask('/')).toContain('visits: 2')
    expect(server.stderr).not.toMatch(/LOCKED|KontikiWarning/)
  }, 600_000)

  test('a build opens no store, and the built app opens it at its start', async () => {
    writeApp('next.config.mjs', 'instrumentation.js')
    const built = await next('build').ended
    expect(built, built.stdout + built.stderr).toMatchObject({ status: 0 })
    expect(existsSync(join(project, 'data'))).toBe(false)
    const { ask } = await serve('start')
    expect(await ask('/api/visits', 'POST')).toBe('{"visits":1}')
    expect(await ask('/')).toContain('visits: 1')
  }, 600_000)

  test('the standalone output has all features', async () => {
    writeApp('instrumentation.js')
    write('next.config.mjs', printed("output: 'standalone'"))
    write('lib/features.cjs', readText('test/documents/jest/features.cjs'))
    write(
      'app/features/route.js',
      `import { openStore } from 'kontiki'
      import { serveConsole } from 'kontiki/console'
      import { openDatabase } from 'kontiki/sqlite'
      import useFeatures from '../../lib/features.cjs'
      export async function POST() {
        const used = useFeatures({ openStore, serveConsole, openDatabase }, 'features')
        return new Response(await used.then(() => 'works', (error) => error.stack))
      }`,
    )
    const built = await next('build').ended
    expect(built, built.stdout + built.stderr).toMatchObject({ status: 0 })
    // Inside the project, Node would find the packages that the output lacks.
    const image = `${project}-image`
    renameSync(join(project, '.next/standalone'), image)
    onTestFinished(() => rmSync(image, rmAll))
    const env = { HOSTNAME: '127.0.0.1', PORT: String(await freePorts(1)) }
    const server = new Program([process.execPath, 'server.js'], { cwd: image, env, hasGroup: true })
    onTestFinished(async () => void (await server.kill()))
    const post = async (path: string) => {
      return (await fetch(`http://127.0.0.1:${env.PORT}${path}`, { method: 'POST' })).text()
    }
    expect(await waitFor('the app', () => post('/api/visits'), compileMs)).toBe('{"visits":1}')
    expect(await post('/features')).toBe('works')
  }, 600_000)
})

describe.each(['cjs', 'esm'])('a bundle of esbuild in the format %s', (format) => {
  const source = `
    import { openStore } from 'kontiki'
    import { serveConsole } from 'kontiki/console'
    import { openDatabase } from 'kontiki/sqlite'
    const text = (error) => error.code + ' ' + error.message
    const outcome = (promise) => promise.then(() => 'works', text)
    async function main() {
      const store = await openStore({ storage: 'memory' })
      console.log(await store.lock('a', () => store.increment('n')))
      const threaded = openStore({ storage: 'memory', thread: true })
      console.log(await outcome(threaded.then((it) => it.close())))
      console.log(await outcome(serveConsole(store)))
      if (process.argv[2]) console.log(await outcome(openDatabase({ storage: 'memory' })))
      await store.close()
    }
    main()`

  async function linesOf(flags: string[], ...args: string[]): Promise<string[]> {
    write('main.js', source)
    const out = `out/main.${format === 'cjs' ? 'cjs' : 'mjs'}`
    const usual = ['--bundle', '--platform=node', `--format=${format}`, `--outfile=${out}`]
    const esbuild = join(project, 'node_modules/esbuild/bin/esbuild')
    expect(await start(esbuild, 'main.js', ...usual, ...flags).ended).toMatchObject({ status: 0 })
    const ended = await start(process.execPath, out, ...args).ended
    expect(ended).toMatchObject({ status: 0, stderr: '' })
    return ended.stdout.trimEnd().split('\n')
  }

  test('has keys and locks, and says what the other features need', async () => {
    const advice = expect.stringMatching(/^BUNDLED .*--external:kontiki/)
    expect(await linesOf([], 'with a database')).toEqual(['1', advice, advice, advice])
  })

  const waysToLeaveOut = ['--external:kontiki', '--packages=external']
  test.each(waysToLeaveOut)('has all features with %s', async (flag) => {
    expect(await linesOf([flag])).toEqual(['1', 'works', 'works'])
  })
})
