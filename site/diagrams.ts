/** Draws the Mermaid diagrams during the build, so a faulty one fails it. */
import { posix } from 'node:path'
import mermaid, { type SvgRenderOptions } from 'mermaid'
import { stagingFolder, write } from './repository.ts'
import { escapeHtml } from './sources.ts'

const themes = { light: {}, dark: { theme: 'dark' } } as const

/** Writes one picture. Returns its address and its size as the text of HTML attributes. */
async function draw(diagram: string, path: string, options: SvgRenderOptions): Promise<string> {
  const { svg, width, height, warnings } = await mermaid.render('diagram', diagram, options)
  if (warnings.length > 0) throw new Error(JSON.stringify(warnings))
  write(stagingFolder, path, svg)
  return `"./${posix.basename(path)}" width="${width}" height="${height}"`
}

/** Returns HTML with a picture for each theme. For a phone, Mermaid turns a wide chart upright. */
async function htmlOf(diagram: string, name: string): Promise<string> {
  const title = escapeHtml(/^\s*accTitle: (.*)/m.exec(diagram)?.[1] ?? 'A diagram')
  const pictures: string[] = []
  for (const [theme, config] of Object.entries(themes)) {
    const path = `${name}-${theme}`
    const wide = await draw(diagram, `${path}.svg`, { config, availableWidth: 700 })
    const narrow = await draw(diagram, `${path}-narrow.svg`, { config, availableWidth: 400 })
    const source = `<source media="(max-width: 640px)" srcset=${narrow}>`
    const image = `<img class="for-${theme}" alt="${title}" src=${wide}>`
    pictures.push(`<picture>${source}${image}</picture>`)
  }
  return `<div class="diagram">${pictures.join('')}</div>\n`
}

export async function withDrawnDiagrams(page: string, markdown: string): Promise<string> {
  let text = markdown
  const blocks = [...markdown.matchAll(/^```mermaid\n(.*?)^```$/gms)]
  for (const [i, [block, diagram = '']] of blocks.entries()) {
    const html = await htmlOf(diagram, page.replace(/\.md$/, `-${i + 1}`)).catch((cause) => {
      throw new Error(`Mermaid cannot draw diagram ${i + 1} of ${page}`, { cause })
    })
    text = text.replace(block, () => html)
  }
  return text
}
