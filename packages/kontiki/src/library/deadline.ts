/** The time of one call. */
export { Deadline } from '../calls/index.ts'
