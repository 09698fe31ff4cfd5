# Three instances of an application that share a cache, with PostgreSQL and nothing else:
#
#     docker compose -f examples/postgres/compose.yaml up --build
#     curl -X PUT -d Alice localhost:3001/users/1
#     curl 'localhost:3002/users/1#[1-100]' localhost:3002/statements
#
# The last reply shows that most of those 100 reads came from the cache. Now change the row in psql.
# Within a second, every instance returns the new name:
#
#     docker compose -f examples/postgres/compose.yaml exec postgres psql -U app -c "UPDATE users SET name = 'Bob' WHERE id = '1'"
#     curl localhost:3001/users/1 localhost:3002/users/1 localhost:3003/users/1
name: ringcache-postgres

x-app: &app
  build:
    context: ../..
    dockerfile: examples/postgres/Dockerfile
  environment:
    DATABASE_URL: postgres://app:example@postgres:5432/app
    # So that whenJoined() waits for a member, not for a client.
    RINGCACHE_ROLE: member
  depends_on:
    postgres:
      condition: service_healthy
  restart: on-failure
  init: true
  # Leaves time to hand the entries over.
  stop_grace_period: 100s

services:
  postgres:
    image: postgres:17
    restart: on-failure
    environment:
      POSTGRES_USER: app
      POSTGRES_PASSWORD: example
      POSTGRES_DB: app
    healthcheck:
      # Over TCP, because the image's temporary server for initialization answers on the Unix socket.
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "app"]
      interval: 2s
      retries: 30
    volumes: ["postgres:/var/lib/postgresql/data"]

  app-1:
    <<: *app
    ports: ["127.0.0.1:3001:3000"]

  app-2:
    <<: *app
    ports: ["127.0.0.1:3002:3000"]

  app-3:
    <<: *app
    ports: ["127.0.0.1:3003:3000"]

volumes:
  postgres:
