/**
 * Metrics in the format of Prometheus. Metrics that etcd also has use etcd's names, for its
 * dashboards. See docs/operations/monitoring.md.
 */

import { X509Certificate } from 'node:crypto'
import { type CallCounts, Status } from '@kontiki/grpc'
import type { ServerStatus } from 'kontiki'
import { whyUnhealthy } from 'kontiki/internal/api/runtime/index.js'
import type { Credentials } from 'kontiki/internal/cluster/transport/index.js'
import { type QueueSurvey, queueGauges, surveyQueues } from 'kontiki/internal/store/queues/index.js'
import { localStoreReader } from '../../diagnosis/queues.ts'
import type { EtcdBackend } from '../services/backend.ts'
import { idOf } from '../services/ids.ts'
import { minorVersion, version } from '../services/status.ts'
import {
  formatMetrics,
  Histogram,
  labelText,
  type MetricTable,
  type Sample,
  samplesOf,
} from './prometheus.ts'
import { sqlMetrics } from './sql-metrics.ts'

/** Counters of the gRPC calls to etcd's API, by method path. */
export type CountedCalls = Map<string, CallCounts>

export class Metrics {
  readonly #member: EtcdBackend
  readonly #credentials: Credentials | null
  readonly #calls: CountedCalls
  /** The durations of log writes, with etcd's buckets from 1 ms to 8 s. */
  readonly #saveDurations = new Histogram(0.001, 14)
  /** The round-trip times to the other servers, by server id. */
  readonly #roundTrips = new Map<string, Histogram>()

  constructor(member: EtcdBackend, credentials: Credentials | null, calls: CountedCalls) {
    this.#member = member
    this.#credentials = credentials
    this.#calls = calls
    member.server.on('saved', ({ durationMs }) => this.#saveDurations.add(durationMs))
  }

  /** Returns the metrics, and measures the round trips for the next call. */
  async text(): Promise<string> {
    const member = this.#member
    // If the queues cannot be read, still report the other metrics.
    const queues = await surveyQueues(localStoreReader(member.store)).catch(() => null)
    // Ping the peers after this turn, so that building this response does not inflate their times.
    setImmediate(() => this.#measureRoundTrips())
    const status = member.server.status()
    const gauges = { ...raftGauges(status), ...storeGauges(member), ...processGauges(status) }
    return (
      formatMetrics('gauge', { ...gauges, ...queueTable(queues), ...this.#certificateGauges() }) +
      formatMetrics('counter', counters(member, status)) +
      formatMetrics('counter', { ...peerCounters(member), ...callCounters(this.#calls) }) +
      formatMetrics('histogram', this.#histograms()) +
      sqlMetrics(member.store, status)
    )
  }

  #certificateGauges(): MetricTable {
    if (this.#credentials === null) return {}
    const { validTo } = new X509Certificate(this.#credentials.serverOptions.cert as string)
    const help = 'When the certificate of this member expires.'
    return { kontiki_certificate_expiry_timestamp_seconds: [help, Date.parse(validTo) / 1000] }
  }

  #measureRoundTrips(): void {
    this.#member.peers.measureRoundTrips((id, durationMs) => {
      // etcd's buckets: 0.1 ms to 3 s.
      const histogram = this.#roundTrips.get(id) ?? new Histogram(0.0001, 16)
      this.#roundTrips.set(id, histogram)
      histogram.add(durationMs)
    })
  }

  #histograms(): MetricTable {
    const peers = this.#member.peers.status
    const trips = peers.flatMap(({ id }) => {
      return this.#roundTrips.get(id)?.samples(`To="${idOf(id).toString(16)}"`) ?? []
    })
    const saves = this.#saveDurations.samples()
    // Leave out methods that were never called, since each would add fourteen lines.
    const calls = [...this.#calls].flatMap(([path, counts]) => {
      return counts.started === 0 ? [] : samplesOf(counts.durations, labelsOf(path, counts))
    })
    return {
      grpc_server_handling_seconds: ['Time from the start of a call to its end.', calls],
      etcd_disk_wal_fsync_duration_seconds: ['Time to write and sync the log.', saves],
      etcd_network_peer_round_trip_time_seconds: ['Time until a member answers a ping.', trips],
    }
  }
}

function raftGauges(status: ServerStatus): MetricTable {
  const peers = (status.peers ?? []).map((peer) => {
    return { ...peer, label: labelText({ peer: peer.id }) }
  })
  // A peer counts as reachable if it answered within this time, which spans several heartbeats.
  const [, contactMaxMs] = status.electionTimeoutMs
  const [id, cluster] = [idOf(status.id).toString(16), minorVersion.replace(/\.0$/, '')]
  return {
    etcd_server_id: ['The id of this member.', [[`{server_id="${id}"}`, 1]]],
    etcd_server_version: ['The version of the API.', [[`{server_version="${version}"}`, 1]]],
    etcd_cluster_version: ['Its minor version.', [[`{cluster_version="${cluster}"}`, 1]]],
    etcd_server_has_leader: ['1 if a leader is known.', status.leaderId !== null],
    etcd_server_is_leader: ['1 on the leader.', status.role === 'leader'],
    etcd_server_is_learner: ['1 on a member without a vote.', status.part === 'learner'],
    etcd_server_proposals_committed_total: ['The commit index.', status.commitIndex],
    etcd_server_proposals_applied_total: ['The last applied index.', status.lastApplied],
    etcd_server_proposals_pending: ['Commands without an answer.', status.requestsWaiting],
    kontiki_can_serve: ['1 if the server can serve requests.', whyUnhealthy(status) === null],
    kontiki_term: ['The current term.', status.term],
    kontiki_voters: ['Members with a vote.', status.voters.length],
    kontiki_log_entries: ['Entries in the log.', status.lastLogIndex - status.firstLogIndex + 1],
    kontiki_queries_waiting: ['Queries without an answer.', status.queriesWaiting],
    kontiki_disk_is_full: ['1 if the disk has no space.', status.disk === 'full'],
    kontiki_disk_is_stalled: ['1 if the disk completes no write.', status.disk === 'silent'],
    kontiki_repair_pending: [
      '1 while a repair is not complete.',
      !!status.cluster?.repairs?.pending,
    ],
    kontiki_peer_lag_entries: [
      'On the leader: entries that a member has not acknowledged.',
      peers.map(({ label, lag }) => [label, lag]),
    ],
    kontiki_peer_is_reachable: [
      'On the leader: 1 if a member has answered within the longest election timeout.',
      peers.map(({ label, contactMs }) => [label, Number((contactMs ?? Infinity) <= contactMaxMs)]),
    ],
  }
}

function storeGauges({ machine }: EtcdBackend): MetricTable {
  const stats = machine.describe()
  return {
    etcd_server_quota_backend_bytes: ['Maximum size of the store.', stats.quotaBytes],
    etcd_mvcc_db_total_size_in_bytes: ['Memory that the store holds.', stats.heldBytes],
    etcd_mvcc_db_total_size_in_use_in_bytes: ['Size of the store.', stats.bytes],
    etcd_debugging_mvcc_keys_total: ['Keys in the store.', stats.keys],
    etcd_debugging_mvcc_current_revision: ['The revision of the store.', stats.revision],
    etcd_debugging_mvcc_compact_revision: ['Where the history begins.', stats.compactRevision],
    etcd_debugging_mvcc_watcher_total: ['Watches on this server.', machine.watches.size],
    kontiki_leases: ['Leases in the store.', stats.leases],
    kontiki_history_bytes: ['Size of the history.', stats.historyBytes],
    kontiki_store_is_full: ['1 if the store has reached its quota.', stats.isFull],
  }
}

function queueTable(survey: QueueSurvey | null): MetricTable {
  if (survey === null) return {}
  const gauges = Object.entries(queueGauges).map(([name, { description, samples }]) => {
    const values = samples(survey).map(([labels, value]) => [labelText(labels), value])
    return [`kontiki_queue_${name}`, [`${description}.`, values]]
  })
  return Object.fromEntries(gauges)
}

function processGauges({ eventLoop }: ServerStatus): MetricTable {
  const delay = (eventLoop?.longestDelayMs ?? 0) / 1000
  return {
    process_resident_memory_bytes: ['Memory of the process.', process.memoryUsage.rss()],
    process_start_time_seconds: ['When the process started.', performance.timeOrigin / 1000],
    kontiki_event_loop_delay_max_seconds: ['The longest pause of the last minute.', delay],
  }
}

function counters(member: EtcdBackend, { eventLoop }: ServerStatus): MetricTable {
  const { leaderChanges, failedProposals } = member
  const { puts, deletions } = member.machine.executed
  const { repairs } = member.server.status().cluster ?? {}
  const { user, system } = process.cpuUsage()
  return {
    etcd_server_leader_changes_seen_total: ['New leaders since the start.', leaderChanges],
    etcd_server_proposals_failed_total: ['Commands that got no answer.', failedProposals],
    etcd_mvcc_put_total: ['Puts that this member has applied.', puts],
    etcd_mvcc_delete_total: ['Deletions that this member has applied.', deletions],
    process_cpu_seconds_total: ['CPU time of the process.', (user + system) / 1e6],
    kontiki_event_loop_pauses_total: ['Pauses beyond an election timeout.', eventLoop?.pauses ?? 0],
    kontiki_repairs_total: ['Repairs of files that this process has begun.', repairs?.count ?? 0],
  }
}

function peerCounters({ peers }: EtcdBackend): MetricTable {
  const { counters } = peers
  const dropped = counters.sendDroppedNotConnected + counters.sendDroppedQueueFull
  return {
    etcd_network_peer_sent_bytes_total: ['Messages of Raft to members.', counters.sentBytes],
    etcd_network_peer_received_bytes_total: ['Messages from members.', counters.receivedBytes],
    etcd_network_peer_sent_failures_total: ['Messages that could not be sent.', dropped],
  }
}

/* The labels of gRPC, as servers in Go spell them. */
const grpcTypes = { unary: 'unary', serverStreaming: 'server_stream', bidirectional: 'bidi_stream' }
const statusNames = Object.keys(Status).map((name) => {
  if (name === 'OK') return name
  if (name === 'CANCELLED') return 'Canceled'
  return name.toLowerCase().replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase())
})

function labelsOf(path: string, { kind }: CallCounts): string {
  const [, service, method] = path.split('/')
  return `grpc_method="${method}",grpc_service="${service}",grpc_type="${grpcTypes[kind]}"`
}

function callCounters(calls: CountedCalls): MetricTable {
  const started: Sample[] = []
  const ended: Sample[] = []
  let [received, sent] = [0, 0]
  for (const [path, counts] of calls) {
    const labels = labelsOf(path, counts)
    started.push([`{${labels}}`, counts.started])
    // Prometheus sees the first failure as an increase only if it has seen a 0 before.
    for (const [code, name] of statusNames.entries()) {
      ended.push([`{grpc_code="${name}",${labels}}`, counts.ended[code] ?? 0])
    }
    received += counts.receivedBytes
    sent += counts.sentBytes
  }
  return {
    grpc_server_started_total: ['Calls that have started.', started],
    grpc_server_handled_total: ['Calls that have ended, by their status.', ended],
    etcd_network_client_grpc_received_bytes_total: ['Requests over gRPC.', received],
    etcd_network_client_grpc_sent_bytes_total: ['Responses over gRPC.', sent],
  }
}
