/** The deadline of one call. */
export { Deadline } from '../calls/index.ts'
