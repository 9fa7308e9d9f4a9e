/**
 * Plain pages for the source files and folders that the manual and the API reference link to. They
 * need no network, and show the code from which the site was built.
 */
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { isPicture, outputFolder, pages, placeOfPage, trackedFiles, write } from './repository.js';
const style = `
:root { color-scheme: light dark; font: 16px/1.6 system-ui, sans-serif }
body { margin: 24px; background: light-dark(#fff, #1b1b1f) }
h1 { font-size: 1.1rem; overflow-wrap: anywhere }
a { color: light-dark(#0f6f8c, #57b6d1) }
pre { font: 13px/1.5 ui-monospace, Menlo, Consolas, monospace; overflow-x: auto }
pre span { counter-increment: line; scroll-margin-top: 30vh }
pre span::before { content: counter(line); display: inline-block; width: 4ch; margin-right: 2ch;
  text-align: right; color: gray }
:target { background: light-dark(#e3f0f4, #17333c) }`;
export function placeOfSource(path) {
    return `source/${path}.html`;
}
export function escapeHtml(text) {
    return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('"', '&quot;');
}
function htmlPage(path, content, base) {
    return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeHtml(path)} | Kontiki</title>
<link rel="icon" href="${base}icon.svg">
<style>${style}</style>
<h1><a href="${base}">Kontiki</a> / ${escapeHtml(path)}</h1>
${content}
</html>
`;
}
/** The lines have the same anchors as on GitHub, such as `#L12`. */
function fileContent(path) {
    const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
    const numbered = lines.map((line, i) => `<span id="L${i + 1}">${escapeHtml(line)}</span>`);
    return `<pre>${numbered.join('\n')}</pre>`;
}
function folderContent(folder, files, base) {
    const items = files.map((path) => {
        let place = isPicture(path) ? path : placeOfSource(path);
        if (pages.includes(path))
            place = placeOfPage(path).replace(/\.md$/, '.html');
        return `<li><a href="${base}${place}">${escapeHtml(posix.relative(folder, path))}</a>`;
    });
    return `<ul>\n${items.join('\n')}\n</ul>`;
}
/** Writes a page for each of these files and folders, and for the files in the folders. */
export function writeSources(paths, base) {
    // The loop also visits the files that it adds.
    const pending = new Set(paths);
    for (const path of pending) {
        if (isPicture(path)) {
            write(outputFolder, path, readFileSync(path));
            continue;
        }
        const files = trackedFiles.filter((one) => one.startsWith(`${path}/`));
        for (const file of files.filter((one) => !pages.includes(one)))
            pending.add(file);
        const content = files.length > 0 ? folderContent(path, files, base) : fileContent(path);
        write(outputFolder, placeOfSource(path), htmlPage(path, content, base));
    }
}
