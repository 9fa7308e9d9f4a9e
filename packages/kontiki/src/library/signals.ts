/** Abort signals. */
export { onAbort, withAnySignal } from '../calls/index.ts'
