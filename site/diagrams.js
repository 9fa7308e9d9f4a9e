/** Draws the Mermaid diagrams during the build, so a faulty one fails it. */
import { posix } from 'node:path';
import mermaid, {} from 'mermaid';
import { stagingFolder, write } from './repository.js';
import { escapeHtml } from './sources.js';
const themes = { light: {}, dark: { theme: 'dark' } };
/** Writes one picture. Returns its address and its size as the text of HTML attributes. */
async function draw(diagram, path, options) {
    const { svg, width, height, warnings } = await mermaid.render('diagram', diagram, options);
    if (warnings.length > 0)
        throw new Error(JSON.stringify(warnings));
    write(stagingFolder, path, svg);
    return `"./${posix.basename(path)}" width="${width}" height="${height}"`;
}
/** Returns HTML with a picture for each theme. For a phone, Mermaid turns a wide chart upright. */
async function htmlOf(diagram, name) {
    const title = escapeHtml(/^\s*accTitle: (.*)/m.exec(diagram)?.[1] ?? 'A diagram');
    const pictures = [];
    for (const [theme, config] of Object.entries(themes)) {
        const path = `${name}-${theme}`;
        const wide = await draw(diagram, `${path}.svg`, { config, availableWidth: 700 });
        const narrow = await draw(diagram, `${path}-narrow.svg`, { config, availableWidth: 400 });
        const source = `<source media="(max-width: 640px)" srcset=${narrow}>`;
        const image = `<img class="for-${theme}" alt="${title}" src=${wide}>`;
        pictures.push(`<picture>${source}${image}</picture>`);
    }
    return `<div class="diagram">${pictures.join('')}</div>\n`;
}
export async function withDrawnDiagrams(page, markdown) {
    let text = markdown;
    const blocks = [...markdown.matchAll(/^```mermaid\n(.*?)^```$/gms)];
    for (const [i, [block, diagram = '']] of blocks.entries()) {
        const html = await htmlOf(diagram, page.replace(/\.md$/, `-${i + 1}`)).catch((cause) => {
            throw new Error(`Mermaid cannot draw diagram ${i + 1} of ${page}`, { cause });
        });
        text = text.replace(block, () => html);
    }
    return text;
}
