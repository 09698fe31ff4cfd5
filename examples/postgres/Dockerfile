# Builds ringcache from this clone. Your own application lists it in its package.json instead.
FROM node:26-slim AS build
WORKDIR /ringcache
COPY package.json package-lock.json tsconfig.json rolldown.config.mjs ./
COPY scripts scripts
COPY src src
RUN node scripts/setup.mjs

FROM node:26-slim
WORKDIR /app
ENV NODE_ENV=production
# For the application's own queries; ringcache bundles its client.
RUN npm install pg@8
COPY package.json node_modules/ringcache/
COPY --from=build /ringcache/dist node_modules/ringcache/dist
COPY examples/postgres/app.mjs ./
USER node
EXPOSE 3000
CMD ["node", "--import", "ringcache/postgres/register", "app.mjs"]
