/** The settings of VitePress. `site/build.ts` prepares its pages, and adds the other parts. */
import { resolve } from 'node:path'
import { type DefaultTheme, defineConfig, type MarkdownRenderer } from 'vitepress'
import { anchor } from '../../scripts/reference/markdown.ts'
import { description, internals, manual, type Section } from '../contents.ts'
import { outputFolder, stagingFolder } from '../repository.ts'

const base = process.env.KONTIKI_SITE_BASE ?? '/'

function groupOf({ title, entries }: Section, collapsed: boolean): DefaultTheme.SidebarItem {
  const items = entries.map(({ title, place }) => ({ text: title, link: `/${place}` }))
  return { text: title, collapsed, items }
}

function adaptMarkdown(markdown: MarkdownRenderer): void {
  markdown.core.ruler.push('kontiki', ({ tokens }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      // Vue would evaluate {{ }} in code.
      if (token.type === 'code_inline') token.attrSet('v-pre', '')
      // With a target, the browser loads the other parts of the site, and not VitePress's router.
      if (/^\.[^#]*\.html/.test(token.attrGet('href') ?? '')) token.attrSet('target', '_self')
    }
  })
}

/**
 * Ranks the manual and the course above the pages for contributors, and the top of a page above its
 * sections. VitePress copies this function into the browser, so it can use nothing around it.
 */
function boostDocument(id: string, _term: string, fields?: { titles?: string[] }): number {
  // This list of fields contains most words, and answers few questions.
  if (id.includes('/reference/types.')) return 0.2
  const isForUsers = /\/course\/|\/docs\/(?!internals)/.test(id)
  const isTop = fields?.titles?.length === 0
  // Their long tables contain the words of most questions.
  const isGenerated = /\/reference\/(api|settings|errors|command-line)\./.test(id)
  return (isForUsers ? 1 : 0.4) * (isTop ? 1.5 : 1) * (isGenerated ? 0.6 : 1)
}

/**
 * Leaves out the words that only make a query a question, because they match most sections, and
 * cuts endings, so that "retried" finds "retries", and "committed" finds "commit". Many readers say
 * "node" for a member. VitePress copies this function into the browser too.
 */
function processTerm(term: string): string | null {
  const ignored = `a an the i my we you your it its this that there am is are was be been do does
    did can could should would will has have how what when where which who why of to in on at by for
    from with as and or if s t must me our own up many much happen happens not no so just only than
    then they them their about into any some need needs gets use using mean means difference between
    way ever still really doesn don isn`
  const word = term.toLowerCase()
  if (ignored.split(/\s+/).includes(word)) return null
  if (/^nodes?$/.test(word)) return 'member'
  const stem = word.replace(/(?<=...)(ies|ied|y|ings?|ed|es|e|(?<![su])s)$/, '')
  return stem.replace(/(?<=..)([bgmnpt])\1$/, '$1')
}

/** Tolerates typos only in long words. Otherwise "date" would find "data". */
function fuzzy(term: string): number | false {
  return term.length > 5 && 0.2
}

/** Completes a short word only at the end of the query, where the reader may still be typing. */
function prefix(term: string, at: number, terms: string[]): boolean {
  return term.length > 3 || at === terms.length - 1
}

/** A low `k` ranks a section with most words of a query above one that repeats a single word. */
const bm25 = { k: 0.6, b: 0.7, d: 0.5 }

/** With a higher weight, one common word in a heading would outrank an answer in the text. */
const boost = { title: 3, text: 2, titles: 1 }

export default defineConfig({
  title: 'Kontiki',
  description,
  base,
  srcDir: resolve(stagingFolder),
  outDir: resolve(outputFolder),
  cacheDir: 'dist/cache',
  // Otherwise each page would contain the sidebar's data.
  metaChunk: true,
  head: [['link', { rel: 'icon', href: `${base}icon.svg` }]],
  markdown: {
    theme: { light: 'github-light-default', dark: 'github-dark-default' },
    anchor: { slugify: anchor },
    attrs: { disable: true },
    config: adaptMarkdown,
  },
  vite: {
    build: {
      // The search's index is one large file, which a browser loads when the search opens.
      chunkSizeWarningLimit: 4000,
      // A picture inside a page's script would also be loaded where it is not shown.
      assetsInlineLimit: 0,
    },
  },
  themeConfig: {
    logo: '/icon.svg',
    nav: [
      { text: 'Manual', link: '/docs/' },
      { text: 'API', link: '/docs/reference/api' },
      { text: 'Course', link: '/course/' },
      { text: 'Raft lessons', link: '/lessons/index.html', target: '_self' },
      { text: 'Internals', link: '/docs/internals/' },
    ],
    sidebar: [
      ...manual.map((section) => groupOf(section, false)),
      ...internals.map((section) => groupOf(section, true)),
    ],
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          options: { processTerm },
          searchOptions: { boost, boostDocument, fuzzy, prefix, bm25 },
        },
      },
    },
  },
})
