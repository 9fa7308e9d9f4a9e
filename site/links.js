/** Turns the links of the Markdown, which are written for GitHub, into links within the site. */
import { posix } from 'node:path';
import { isPicture, pages, placeOfPage, referenceFolder, trackedFiles } from './repository.js';
import { placeOfSource } from './sources.js';
/** Addresses that stand for other parts of the site. The first is that of `npm run page`. */
const lessonsAddress = 'http://127.0.0.1:5173/';
const apiHeading = `${referenceFolder}/api.md#html-reference`;
/** Matches code, which stays as it is, or else the address of a link or a picture. */
const codeOrAddress = /^ *```[\s\S]*?^ *```$|`[^`\n]*`|(?<=\]\(|\b(?:href|src|srcset)=")([^\s)"]+)/gm;
export function withSiteLinks(page, markdown) {
    const folder = posix.dirname(page);
    const sources = [];
    function placeOf(address) {
        if (address.startsWith(lessonsAddress)) {
            return address.replace(lessonsAddress, 'lessons/index.html');
        }
        const [file = '', heading] = address.split('#');
        const hash = heading === undefined ? '' : `#${heading}`;
        const path = posix.join(folder, file).replace(/\/$/, '');
        if (path + hash === apiHeading)
            return 'api/index.html';
        const linkedPage = [path, `${path}/README.md`].find((one) => pages.includes(one));
        if (linkedPage !== undefined)
            return placeOfPage(linkedPage) + hash;
        if (!trackedFiles.some((one) => one === path || one.startsWith(`${path}/`))) {
            throw new Error(`${page} links to ${address}, which git does not track`);
        }
        sources.push(path);
        return isPicture(path) ? path : placeOfSource(path) + hash;
    }
    const text = markdown.replace(codeOrAddress, (match, address) => {
        if (address === undefined)
            return match;
        if (/^(#|[a-z]+:)/.test(address) && !address.startsWith(lessonsAddress))
            return match;
        return `./${posix.relative(folder, placeOf(address))}`;
    });
    return { text, sources };
}
