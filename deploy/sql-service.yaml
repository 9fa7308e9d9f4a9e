# The address for libSQL's clients, beside kubernetes.yaml or kubernetes-discovery.yaml.
# Create the secret kontiki-sql as in docs/guide/libsql.md, and put a certificate for the host
# kontiki-sql into the TLS secret kontiki-sql-tls. Then restart the pods, and apply this file.
# Clients in the same namespace use the URL https://kontiki-sql:8080.
apiVersion: v1
kind: Service
metadata:
  name: kontiki-sql
spec:
  # A client's stream lives in the memory of one server. A client moves to another server when
  # the readiness probe of its pod fails.
  sessionAffinity: ClientIP
  selector: { app.kubernetes.io/name: kontiki }
  ports:
    - { name: sql, port: 8080 }
