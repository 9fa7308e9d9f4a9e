# /etc/kontiki/kontiki.yaml of the server a. `kontiki serve --help` lists all options.
id: a
servers:
  a: 10.0.0.1:5001
  b: 10.0.0.2:5001
  c: 10.0.0.3:5001
# Delete this line once the cluster has formed. A server that is added later has `join: true`.
bootstrap: true
data-dir: /var/lib/kontiki
tls: /etc/kontiki/tls
etcd-listen: 0.0.0.0:2379
# Without TLS. If Prometheus runs elsewhere, use an address that only it can reach.
metrics-listen: 127.0.0.1:2381
