# An image with the program kontiki. See docs/operations/serve.md.
# In the root of a clone: docker build -f deploy/Dockerfile -t kontiki .
# Node 24 includes SQLite, so `--sql-listen` and `kontiki/sqlite` need no compiled driver.
FROM node:24-bookworm-slim AS build
WORKDIR /source
COPY . .
RUN npm run pack \
 && npm install --prefix /opt/kontiki --ignore-scripts --no-audit --no-fund ./kontiki-[0-9]*.tgz

# With --target etcd: an image in place of etcd's. See docs/operations/moving-from-etcd.md.
# It runs as root, because only root can read the keys and the data of kubeadm.
FROM node:24-bookworm-slim AS etcd
COPY --from=build /opt/kontiki/node_modules /opt/kontiki/node_modules
RUN ln -s /opt/kontiki/node_modules/.bin/kontiki-etcd /usr/local/bin/etcd \
 && ln -s /opt/kontiki/node_modules/.bin/kontiki /usr/local/bin/kontiki
EXPOSE 2379 2380
CMD ["etcd"]

FROM node:24-bookworm-slim
COPY --from=build /opt/kontiki/node_modules /opt/kontiki/node_modules
# Any user id can create the data directory in here, and only that user can read it.
RUN install -d -o 1000 -g 1000 -m 1777 /var/lib/kontiki
ENV PATH=/opt/kontiki/node_modules/.bin:$PATH
ENV KONTIKI_DATA_DIR=/var/lib/kontiki/data
# With a read-only root, only the volume can hold temporary files, such as those of `kontiki sql`.
ENV TMPDIR=/var/lib/kontiki
ENV KONTIKI_METRICS_LISTEN=[::]:2381
ENV KONTIKI_LOG=auto
# The user node of the base image. Kubernetes needs the number, to check that it is not root.
USER 1000:1000
VOLUME /var/lib/kontiki
# Port 8080 is for KONTIKI_SQL_LISTEN=[::]:8080, which needs a certificate. See docs/guide/libsql.md.
EXPOSE 5001 2379 2381 8080
# Not /readyz: Swarm restarts unhealthy containers, which does not help without a majority.
HEALTHCHECK --start-period=5m \
  CMD ["node", "-e", "fetch('http://127.0.0.1:2381/livez').then(({ ok }) => process.exit(ok ? 0 : 1))"]
ENTRYPOINT ["kontiki"]
CMD ["serve"]
