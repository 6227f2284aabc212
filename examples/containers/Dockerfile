# Build these images in the top folder of a clone:
#   docker build -f examples/containers/Dockerfile -t postgres-lease .
#   docker build -f examples/containers/Dockerfile -t leasectl --target leasectl .
ARG POSTGRES=17

FROM postgres:${POSTGRES}-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make libpq-dev "postgresql-server-dev-$PG_MAJOR"
COPY . /source
RUN make -C /source -j "$(nproc)" install DESTDIR=/installed bindir=/usr/local/bin

# leasectl alone, as the base of a job's image
FROM debian:bookworm-slim AS leasectl-build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make libpq-dev
COPY . /source
RUN make -C /source -j "$(nproc)" leasectl

FROM debian:bookworm-slim AS leasectl
RUN apt-get update && apt-get install -y --no-install-recommends libpq5 && rm -rf /var/lib/apt/lists/*
COPY --from=leasectl-build /source/build/leasectl/leasectl /usr/local/bin/leasectl
USER nobody
ENTRYPOINT ["leasectl"]

# The server. Its first start creates the extension in the database POSTGRES_DB.
FROM postgres:${POSTGRES}-bookworm AS server
COPY --from=build /installed/usr /usr
RUN echo 'CREATE EXTENSION lease;' >/docker-entrypoint-initdb.d/lease.sql
