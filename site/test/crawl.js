/**
 * Runs in the browser. Follows each link from the site's first page and from `llms.txt`, and
 * returns the addresses that it has loaded and the faults that it has found.
 */
export async function crawl(site) {
  const documents = new Map()
  const faults = []
  // The loop also visits the links that it adds.
  const links = new Map([site, `${site}llms.txt`].map((address) => [address, 'the test']))
  for (const [link, from] of links) {
    const [address, hash = ''] = link.split('#')
    if (!documents.has(address)) {
      const loaded = await load(address)
      documents.set(address, loaded)
      for (const { url, isNavigation } of loaded.links) {
        const isElsewhere = new URL(url).hostname !== location.hostname
        if (url.startsWith('data:') || (isElsewhere && isNavigation)) continue
        if (!url.startsWith(site)) faults.push(`${address} needs ${url}, outside of the site`)
        else if (!links.has(url)) links.set(url, address)
      }
    }
    const { isFound, ids } = documents.get(address)
    // The lessons read their hash with a script.
    const namesHeading = hash !== '' && !address.includes('/lessons/')
    if (!isFound || (namesHeading && !ids.has(decodeURIComponent(hash)))) {
      faults.push(`${from} links to ${link}, which is not there`)
    }
  }
  return { addresses: [...documents.keys()], faults }
}

async function load(address) {
  const response = await fetch(address)
  const text = await response.text()
  const linkTo = (path, isNavigation) => ({ url: new URL(path, address).href, isNavigation })
  if (!response.headers.get('content-type')?.startsWith('text/html')) {
    const paths = address.endsWith('/llms.txt') ? text.match(/(?<=\]\()[^)]+/g) : null
    const links = (paths ?? []).map((path) => linkTo(path, true))
    return { isFound: response.ok, ids: new Set(), links }
  }
  const page = new DOMParser().parseFromString(text, 'text/html')
  const links = ['href', 'src', 'srcset'].flatMap((name) => {
    return [...page.querySelectorAll(`[${name}]:not(use)`)].map((element) => {
      return linkTo(element.getAttribute(name), element.tagName === 'A')
    })
  })
  const ids = new Set([...page.querySelectorAll('[id]')].map(({ id }) => id))
  return { isFound: response.ok, ids, links }
}
