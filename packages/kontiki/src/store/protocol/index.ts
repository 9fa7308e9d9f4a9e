/** The store's requests and errors, and the text of its keys, as all features use them. */
export { StoreError } from './errors.ts'
export { encoded, putOf, requestBytesMax, resultOf, unexpected } from './requests.ts'
export { bytesOf, textOf } from './text.ts'
