export { parseValues as withParsedText } from '../settings/index.ts'
