// The tests of etcd that `npm run tool -- judge` runs, those that it leaves out, and those that
// fail for a known reason.

/** The suites, by the names of their programs. Those with fixed ports come first. */
export const suites = {
  /** `etcd` and `etcdctl` as programs. */
  e2e: {
    package: 'go.etcd.io/etcd/tests/e2e',
    folder: 'tests/e2e',
    args: (folder) => ['-bin-dir', `${folder}/bin`],
    hasFixedPorts: true,
  },
  /** The API over gRPC. */
  integration: {
    package: 'go.etcd.io/etcd/integration',
    folder: 'integration',
    /** Files that look inside a server, or replace what `cluster.go` defines. */
    removed: [
      ...['bridge.go', 'cluster_proxy.go', 'cluster_test.go', 'embed_test.go', 'member_test.go'],
      ...['metrics_test.go', 'network_partition_test.go', 'util_test.go', 'v2_http_kv_test.go'],
      ...['v3_alarm_test.go', 'v3_leadership_test.go', 'v3_watch_restore_test.go'],
    ],
  },
  /** etcd's client for Go. */
  client: { package: 'go.etcd.io/etcd/clientv3/integration', folder: 'clientv3/integration' },
}

/** What Kontiki does not have yet, or will not have. */
export const leftOut = [
  { tests: /V2|Migrate|ReleaseUpgrade/, why: 'older versions of etcd' },
  { tests: /SnapshotErrorInflight|CorruptHash/, why: "writes into a member's file of bbolt" },
  { tests: /Grpcproxy|ExampleConfig|UnixPeers/, why: 'other programs and files of etcd' },
  {
    tests: /Peer(CN|Name)Auth/,
    why: 'refuses one initial member; a new cluster waits for all of them',
  },
  { tests: /V3LeaseFailover/, why: 'never ends unless a leader without a majority renews a lease' },
]

/** Tests that etcd passes and Kontiki does not, with the reasons. */
export const differences = {
  TestCtlV3GetFormat: 'compares ids that etcd derives from URLs',
  TestCtlV3Alarm: 'expects the state without a reason, as before version 3.5',
  TestV3MetricsInsecure: 'expects the state without a reason, as before version 3.5',
  TestV3MetricsSecure: 'expects the state without a reason, as before version 3.5',
  TestDropReadUnderNetworkPartition: 'expects that a read fails; Kontiki asks the next leader',
  TestWatchResumeInitRev: 'skips itself, because the history arrives before it can disconnect',
  TestWatchFragmentDisable: 'expects a message of 10 MiB, which many clients would refuse',
  TestWatchFragmentDisableWithGRPCLimit: 'expects a message that is too large for its client',
}

/** Tests that compare the server's version with that of their source. They are told it. */
export const ofVersion = /^TestV3Metrics|CipherSuitesValid/

/** Tests that skip themselves if a restart is slow. That counts as not passed, but is no error. */
export const needIdleMachine = ['TestLeaseRenewLostQuorum']

/** The names of the tests that need TLS or authentication. */
export const ofSecurity = /(?<!No)TLS|Auth|User|Role|Cipher|Secure$|Cert|CRL|CommonName/

/** The tests that CI runs: some of each kind. */
export const quick = `
  TestCtlV3GetNoTLS TestCtlV3TxnInteractiveSuccess TestCtlV3LeaseRevoke TestCtlV3Lock TestCtlV3Watch
  TestCtlV3MemberList TestCtlV3EndpointHealth TestHealthCheck TestV3TxnNestedPath
  TestCtlV3PutClientTLS
  TestV3TxnRangeCompare TestV3TxnDuplicateKeys TestV3PutIgnoreLease TestV3CompactCurrentRev
  TestV3HashKV TestV3WatchWithPrevKV TestV3WatchWrongRange TestV3WatchMultipleEventsTxnSynced
  TestV3WatchCurrentPutOverlap TestV3WatchFutureRevision TestV3LeaseRecoverAndRevoke
  TestV3LeaseKeepAlive TestV3LeaseSwitch TestMutexMultiNode TestElectionFailover TestSTMSerialize
  TestQueueManyReaderManyWriter TestDoubleBarrierFailover TestTxnNested TestWatchReconnRunning
  TestWatchResumeCompacted TestWatchStressResumeClose TestLeaseKeepAlive
  TestLeasingTxnRandIfThenOrElse TestNamespaceWatch TestMirrorSync TestKVCompact
  TestV3CurlTxn TestCtlV3Snapshot
  TestCtlV3AuthRoleUpdate TestV3AuthWithLeaseAttach
`
  .trim()
  .split(/\s+/)
