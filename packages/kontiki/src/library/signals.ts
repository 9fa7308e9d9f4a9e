/** Abort signals. */
export { onAbort, withFirstOf } from '../calls/index.ts'
