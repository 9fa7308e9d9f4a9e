/** Turns the links of the Markdown, which are written for GitHub, into links within the site. */
import { posix } from 'node:path'
import { isPicture, pages, placeOfPage, referenceFolder, trackedFiles } from './repository.ts'
import { placeOfSource } from './sources.ts'

/** Addresses that stand for other parts of the site. The first is that of `npm run page`. */
const lessonsAddress = 'http://127.0.0.1:5173/'
const apiHeading = `${referenceFolder}/api.md#html-reference`

/** Matches code, which stays as it is, or else the address of a link or a picture. */
const codeOrAddress =
  /^ *```[\s\S]*?^ *```$|`[^`\n]*`|(?<=\]\(|\b(?:href|src|srcset)=")([^\s)"]+)/gm

export interface LinkedPage {
  readonly text: string
  /** The files and folders that the page links to, other than pages. */
  readonly sources: readonly string[]
}

export function withSiteLinks(page: string, markdown: string): LinkedPage {
  const folder = posix.dirname(page)
  const sources: string[] = []

  function placeOf(address: string): string {
    if (address.startsWith(lessonsAddress)) {
      return address.replace(lessonsAddress, 'lessons/index.html')
    }
    const [file = '', heading] = address.split('#')
    const hash = heading === undefined ? '' : `#${heading}`
    const path = posix.join(folder, file).replace(/\/$/, '')
    if (path + hash === apiHeading) return 'api/index.html'
    const linkedPage = [path, `${path}/README.md`].find((one) => pages.includes(one))
    if (linkedPage !== undefined) return placeOfPage(linkedPage) + hash
    if (!trackedFiles.some((one) => one === path || one.startsWith(`${path}/`))) {
      throw new Error(`${page} links to ${address}, which git does not track`)
    }
    sources.push(path)
    return isPicture(path) ? path : placeOfSource(path) + hash
  }

  const text = markdown.replace(codeOrAddress, (match, address?: string) => {
    if (address === undefined) return match
    if (/^(#|[a-z]+:)/.test(address) && !address.startsWith(lessonsAddress)) return match
    return `./${posix.relative(folder, placeOf(address))}`
  })
  return { text, sources }
}
