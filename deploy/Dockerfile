# From a clone: docker build -f deploy/Dockerfile -t ringcache .
FROM node:26-slim AS build
WORKDIR /ringcache
COPY package.json package-lock.json tsconfig.json rolldown.config.mjs ./
COPY scripts scripts
COPY src src
# Installs the build dependencies and builds.
RUN node scripts/setup.mjs

FROM node:26-slim
LABEL org.opencontainers.image.title="ringcache" \
      org.opencontainers.image.description="A distributed cache for Node.js" \
      org.opencontainers.image.licenses="Apache-2.0"
WORKDIR /ringcache
ENV NODE_ENV=production
# The bundle includes all runtime dependencies.
COPY package.json ./
COPY --from=build /ringcache/dist dist
RUN ln -s /ringcache/dist/cli/main.js /usr/local/bin/ringcache
# For --data: makes a volume mounted here writable by the node.
RUN mkdir /data && chown node:node /data
USER node
# HTTP, Redis and Redis Cluster (--redis), and peers (--peer-port).
EXPOSE 8080 6379 16379 7400
# Use `docker run --init` to reap processes left by health checks.
# Exec form, so that SIGTERM reaches the node and it shuts down gracefully.
ENTRYPOINT ["node", "/ringcache/dist/cli/main.js"]
CMD ["start"]
