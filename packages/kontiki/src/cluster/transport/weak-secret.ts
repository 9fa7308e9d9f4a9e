/**
 * Recognizes public text that has become a secret by mistake. The output of a random generator can
 * contain any character, so each rule needs much more evidence than a leading `#`, `/` or `$`.
 */

const commentPatterns = [
  /^(#|\/[/*]|;|--|<!--).*\s/,
  /^#+[\da-f]+$/,
  /^#+[a-z_.-]+$/,
  // A disabled line of an environment file, and text in a language that has no spaces.
  /^#+[A-Z]{2,}(_[A-Z\d]{2,})+=/,
  /^#.*\p{Other_Letter}{2}/u,
]

const pathPatterns = [
  /^\/(app|data|etc|home|mnt|nix|opt|root|run|srv|tmp|usr|var|Users|Volumes)\//,
  // Base64 has slashes too, but it has capital letters, and no dots, hyphens or spaces.
  /^(?=.*\/)~?[a-z\d_./-]+$/,
  /^(?=.*[_. -])(~|\.{0,2}|\$[A-Z_]+)(\/[\w. -]+){2,}\/?$/,
  /^([A-Za-z]:|\.{1,2}|\\)([\\/][\w. -]+){2,}$/,
  /^[\w./\\-]+\.(txt|env|pem|json|ya?ml)$/,
]

/** Such as `op://vault/item` and `arn:aws:...`, which a platform should have resolved. */
const referencePatterns = [
  /^[a-z][a-z\d+]+:\/\/[\w./-]{3}/,
  /^(arn|file|vault):[\w./:-]{8}/,
  /^@Microsoft\.KeyVault\(/,
]

const unexpandedPatterns = [
  /^(\$[({]|\{\{|[`<]).*\s/,
  /^(\$[({]<?|\{\{|<)\$?[\w.:/?<-]+[)}>]+$/,
  /^[$%][A-Z\d_]+%?$/,
  // A variable at the start of a path, in a shell, on Windows or in a unit of systemd.
  /^(\$[A-Z_]+|\$[({]\w+[)}]|%[A-Z_]+%|%[a-zA-Z])([\\/][\w.-]+)+$/,
  /^process\.env\b/,
]

const assignmentPatterns = [
  /^(export \w+=|[\w.-]+ ?[:=] )/,
  /^\w+=["']?[a-z]+:\/\//,
  /^[A-Z][A-Z\d_]{2,}=["']?[a-z\d:/@._ -]+["']?$/,
  /^[A-Z]{2,}(_[A-Z\d]{2,})+=["']?[\w+/:.-]+=*["']?$/,
]

const patternsByKind: Readonly<Record<string, readonly RegExp[]>> = {
  'a comment': commentPatterns,
  'a path': pathPatterns,
  'a reference that was not resolved': referencePatterns,
  'a variable or command that was not expanded': unexpandedPatterns,
  'a line of a configuration file': assignmentPatterns,
}

/** The minimum length of a secret. A peer that has seen a certificate can test guesses offline. */
export const secretLengthMin = 32

/** The minimum length of a token. Each guess needs a request. */
const tokenLengthMin = 16

/** What random text shows at least: see {@link looksRandom} and {@link patternOf}. */
interface Randomness {
  readonly switchesMin: number
  readonly unpredictableMin: number
}

const longRules: Randomness = { switchesMin: 8, unpredictableMin: 10 }
const shortRules: Randomness = { switchesMin: 4, unpredictableMin: 4 }

/** Returns why a secret or token is weak, such as `looks like a path`; null if it may be random. */
export function weaknessOf(credential: string): string | null {
  if (credential.length < tokenLengthMin) return `has fewer than ${tokenLengthMin} characters`
  // Some readers of environment files keep the quotes.
  const text = credential.replace(/^(["'])(.*)\1$/, '$2')
  const kind = credential.length < secretLengthMin ? kindOfShort(text) : kindOfLong(text)
  return kind && `looks like ${kind}`
}

function kindOfLong(text: string): string | null {
  return syntaxOf(text) ?? (isPlaceholder(text) ? 'a placeholder' : patternOf(text, longRules))
}

/** One of these words marks a short token as a placeholder. */
const tokenWords = /token|secret|password|example|development|production/i

/** A short random text matches a rule by chance more often, so less randomness excuses it. */
function kindOfShort(text: string): string | null {
  if (!looksRandom(text, shortRules)) {
    const isPhrase = isPlaceholder(text) || tokenWords.test(text)
    const kind = syntaxOf(text) ?? (isPhrase ? 'a placeholder' : null)
    if (kind !== null) return kind
  }
  return /^(.+)\1{2,}$/.test(text) ? 'a simple pattern' : patternOf(text, shortRules)
}

function syntaxOf(text: string): string | null {
  for (const [kind, patterns] of Object.entries(patternsByKind)) {
    if (patterns.some((pattern) => pattern.test(text))) return kind
  }
  return null
}

export function looksLikePath(text: string): boolean {
  return pathPatterns.some((pattern) => pattern.test(text))
}

/** One of these words marks a placeholder. */
const certainWords = /kontiki|openssl|placeholder|(change|replace)[ _-]?(me\b|me[_\d]|this)/i

/** Two of these words mark a placeholder. A single one can be part of a generated passphrase. */
const typicalWords = new RegExp(
  'secret|password|change|replace|example|random|character|cluster|production|development|' +
    '(?<![a-z])(the|this|your|here|for|from|with|not|only|very|long|key|dev|test|todo)(?![a-z])',
  'gi',
)

const camelCaseWords = /^[a-z]*([A-Z][a-z]+)+[\d!]*$/

/** Whether a text switches often enough between digits, small letters and capitals. */
function looksRandom(text: string, { switchesMin }: Randomness): boolean {
  const switches = text.match(/\d(?=[a-zA-Z])|[a-zA-Z](?=\d)|[a-z](?=[A-Z])/g) ?? []
  return switches.length >= switchesMin && !camelCaseWords.test(text)
}

function isPlaceholder(text: string): boolean {
  // A label does not weaken a random secret, as in `kontiki-prod-9f86d081...`.
  if (looksRandom(text, longRules)) return false
  return certainWords.test(text) || (text.match(typicalWords) ?? []).length >= 2
}

/** Finds text in which nearly each character continues a run, as in `123`, or is a repetition. */
function patternOf(text: string, { unpredictableMin }: Randomness): string | null {
  const triples = new Set<string>()
  let unpredictable = 0
  for (let at = 0; at < text.length; at++) {
    const triple = text.slice(Math.max(0, at - 2), at + 1)
    const continuesRun = at > 0 && Math.abs(text.charCodeAt(at) - text.charCodeAt(at - 1)) <= 1
    if (!continuesRun && !triples.has(triple)) unpredictable += 1
    triples.add(triple)
  }
  return unpredictable < unpredictableMin ? 'a simple pattern' : null
}
