/** The limits of the libSQL handler. */

/** The size of a request's body. The largest write fits, even as base64. */
export const requestBytesMax: number = 24 * 1024 * 1024

/** The objects and arrays in a request. Parsing each takes far more memory than its text. */
export const containersMax = 1_000_000

/** The nesting of a request's JSON, and so of its conditions. */
export const nestingMax = 64

/** The words, values and signs in a request's SQL. */
export const sqlTokensMax = 2_000_000

/** The statements and other operations of one request. */
export const stepsMax = 100_000

/**
 * The size of the columns and rows in one response, as they are sent. It admits 64 MiB of values,
 * because numbers and blobs take up to twice their size as JSON.
 */
export const responseBytesMax: number = 128 * 1024 * 1024

/** The streams of one handler that stay open between requests. */
export const streamsMax = 1000

/** How long the transaction of a stream stays open without a request. */
export const streamIdleMs = 60_000

/** The SQL texts that one stream can store. The count is that of libSQL's server. */
export const storedTextsMax = 50
export const storedLengthMax: number = 256 * 1024

/** SQLite's limit for the parameters of a statement. */
export const parametersMax = 32_766
