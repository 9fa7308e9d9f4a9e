/**
 * The figures of docs/reference/limits.md that are constants in the code: by the source file below
 * `packages`, and by the constant's name. In each phrase of the page, `{}` stands for the figure.
 */
export const limits: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'grpc/src/http-connection.ts': { pipelinedRequestsMax: 'HTTP requests on a connection | {} |' },
  'kontiki/src/store/adapters/socket-io/socket-replies.ts': {
    waitingSocketsMax: 'unsent replies to `fetchSockets` | {} sockets',
  },
  'kontiki/src/base/server-address.ts': {
    serversMax: 'servers in a list | {}.',
    nameBytesMax: "a server's name | 1 to {} bytes",
  },
  'kontiki/src/consensus/client/congestion-window.ts': {
    initialWeight: 'the limit is {} log entries',
    initialBytes: 'small writes of single keys, or {}.',
  },
  'kontiki/src/consensus/client/options.ts': { requestBytesMax: 'a command | {}, of which' },
  'kontiki/src/api/open-server/discovery-options.ts': {
    clusterSizeMax: 'voters with `discover` | {};',
  },
  'kontiki/src/api/runtime/look-up.ts': { lookUpTimeoutMs: 'a look-up of `discover` | {},' },
  'kontiki/src/api/machines/state-record.ts': {
    encodedBytesMax: 'the result of `state()` | {} or',
    compressedBytesMax: 'and {} after compression',
  },
  'kontiki/src/consensus/replica/snapshot-downloads.ts': {
    openSnapshotsMax: 'backups that run at once | {};',
  },
  'kontiki/src/consensus/state-machine/codecs.ts': {
    jsonDepthMax: 'the nesting of a JSON value | {} levels',
  },
  'kontiki/src/consensus/state-machine/session-table.ts': {
    failureLengthMax: 'without `reason` | {} characters',
  },
  'kontiki/src/store/channels/outbox.ts': {
    messageBytesMax: 'a message of a channel | {} of JSON',
    count: 'messages of one store object | {},',
  },
  'kontiki/src/store/protocol/requests.ts': {
    requestBytesMax: 'such as a key with its value | {}.',
  },
  'kontiki/src/store/locks/locks.ts': { namesMax: 'one call of `lock` | {} |' },
  'kontiki/src/store/access/logins.ts': {
    passwordLengthMax: 'bytes; {} characters;',
    failuresOfUserMax: 'at one server | {} per user',
    failuresOfAddressMax: 'and {} in all, per minute',
    waitingHashesMax: 'a password hash | {},',
    waitingHashesOfAddressMax: 'and {} per address',
  },
  'kontiki/src/store/open-store/memory.ts': {
    baselineMemoryBytes: 'A busy server can need {} plus',
    memoryPerQuotaByte: 'plus {} times its quota',
    quotaBytesMin: '| less | {} |',
  },
  'kontiki/src/store/queues/stored-errors.ts': {
    length: 'and its `errors` | {} characters',
    stackLength: 'of a failed job | {} characters',
  },
  'kontiki/src/store/queues/settings.ts': {
    nameBytesMax: 'the name of a job | 1 to {} bytes',
    progressBytesMax: "a job's progress | {} of JSON",
    valueBytesMax: 'an input; a result | {} of JSON',
    changesMax: "a job's `changes` | {} puts",
    daysMax: 'and other times | {} days',
    concurrencyMax: 'of one worker | {} |',
  },
  'kontiki/src/store/tasks/schedule.ts': { countedSlotsMax: '`MissedRunsError` counts | {} |' },
  'kontiki/src/store/tasks/task-status.ts': {
    textLengthMax: 'or error of a run | {} characters',
  },
  'kontiki/src/store/machine/access.ts': {
    accessItemsMax: 'permissions per role | {} each',
    textBytesMax: 'each end of a range | {} bytes',
    permissionKeyBytesMax: 'characters; {} bytes |',
  },
  'kontiki/src/store/machine/expiries.ts': {
    expiriesMax: 'keys that expire | {}.',
    expiryBytes: 'Each takes {} bytes of the quota',
  },
  'kontiki/src/store/machine/requests.ts': {
    defaultOperationsMax: '| a transaction | {} conditions',
    firstQuotaBytes: 'from 8 GiB | {} |',
    transactionPartsMax: 'operations of a transaction | {} in all branches',
  },
  'kontiki/src/store/machine/store-machine.ts': {
    messageBytesMax: '| an answer | {}.',
    bytesPerLease: 'Each lease takes {} bytes',
  },
  'kontiki/src/store/machine/transactions.ts': {
    rangesMax: 'the prefixes of a transaction | {},',
    extraReadKeysMax: "the store's keys plus {} |",
  },
  'kontiki/src/cluster/transport/tcp-options.ts': {
    clientsMax: 'clients (`--clients-max`) | {},',
    evictAfterMs: 'has been idle for {}.',
    undecidedMax: 'that have sent nothing | {},',
    firstFrameTimeoutMs: 'a quarter of the open file limit; {} each',
    serversMax: 'connections of other servers | {},',
    stallTimeoutMs: 'disconnects it after {} without progress',
    buffersBytesMax: 'and unread responses | {},',
  },
  'kontiki/src/consensus/wire/client-codec.ts': { forwardedBytesMax: 'raise it up to {};' },
  'server/src/etcd-program/adjustments.ts': {
    largestRequestBytes: '`--watch-progress-notify-interval` | {};',
    intervalDaysMax: '; {} days | a warning',
  },
  'server/src/etcd/http/gateway.ts': {
    defaultHeldBytesMax: 'responses of the gateway | {} |',
    stallTimeoutMs: 'a client that does not read | {} |',
  },
  'server/src/etcd/http/monitoring.ts': { connectionsMax: 'the metrics port | {},' },
  'server/src/etcd/index.ts': { defaultCallsMax: 'calls on a connection | {},' },
  'server/src/etcd/protocol/json.ts': { requestsMax: 'and {} requests of a stream' },
  'server/src/etcd/services/alarms.ts': { alarmNamesMax: 'ever raised | about {} |' },
  'server/src/etcd/services/backend.ts': { baseTimeoutMs: 'the time for a write | {} plus' },
  'server/src/etcd/services/watches.ts': { defaultWatchesMax: '| watches | {} per server' },
  'server/src/page/server.ts': { connectionsMax: 'connections to the console | {},' },
  'sqlite/src/adapters/knex/client.ts': { max: "connections in Knex's pool | {} |" },
  'sqlite/src/client/sql-summary.ts': { sqlLengthMax: 'at most {} characters of SQL' },
  'sqlite/src/client/telemetry.ts': { batchTextsMax: 'and {} different statements' },
  'sqlite/src/client/transaction-settings.ts': {
    exclusiveHoldMs: 'a pause within a migration | {} |',
  },
  'sqlite/src/engine/pieces.ts': {
    writeBytesMax: 'or transaction, with its values | {} bytes',
    pieceBytes: 'pieces of {} |',
  },
  'sqlite/src/engine/procedures.ts': { statementsMax: 'the statements of a procedure | {} |' },
  'sqlite/src/engine/values.ts': { largeResultBytesMax: 'about {} for a query on a member' },
  'sqlite/src/hrana/limits.ts': {
    requestBytesMax: '(../guide/libsql.md) | {},',
    stepsMax: ' {} steps,',
    containersMax: ' {} JSON objects and arrays',
    nestingMax: 'and {} levels of nesting',
    sqlTokensMax: 'Its SQL has at most {} tokens',
    responseBytesMax: 'response to a libSQL client | {} as they are sent',
    streamsMax: 'streams of a libSQL handler | {},',
    streamIdleMs: 'and a transaction is idle for at most {} |',
    storedTextsMax: 'a libSQL stream stores | {} texts',
    storedLengthMax: 'and {} characters in total',
  },
  'sqlite/src/member/database-file.ts': { queryTimeoutMsMax: 'its `timeoutMs`, at most {} |' },
  'sqlite/src/member/helper-pool.ts': { queriesMax: 'slow queries that run at once | {} on' },
  'sqlite/src/member/query-memory.ts': {
    defaultQueryMemoryBytesMax: '`--sql-query-memory`, by default {} |',
  },
}
