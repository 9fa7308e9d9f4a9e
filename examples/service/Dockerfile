FROM node:24-bookworm-slim
ENV NODE_ENV=production HOST=0.0.0.0
WORKDIR /app
COPY package*.json kontiki-*.tgz ./
RUN npm ci --omit=dev --ignore-scripts && install -d -o node -g node data
COPY src src
# The user node. Kubernetes needs the number, to check that it is not root.
USER 1000:1000
VOLUME /app/data
EXPOSE 3000 7101
# Node must be the container's main process, so that it receives SIGTERM.
CMD ["node", "src/main.ts"]
