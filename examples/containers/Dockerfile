# Build these images in the top folder of a clone:
#   docker build -f examples/containers/Dockerfile -t postgres-lease .
#   docker build -f examples/containers/Dockerfile -t leasectl --target leasectl .
#   docker build -f examples/containers/Dockerfile -t postgres-lease:alpine --target alpine .
#   docker build -f examples/containers/Dockerfile -t lease-volume --target volume .
ARG POSTGRES=17
# The major and the Debian of the server that mounts the volume
ARG VOLUME_FOR=18-trixie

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

# The extension alone, as an image volume for PostgreSQL 18 or later
FROM postgres:${VOLUME_FOR} AS volume-build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make "postgresql-server-dev-$PG_MAJOR"
COPY . /source
RUN make -C /source -j "$(nproc)" install LEASECTL= DESTDIR=/installed pkglibdir=/lib datadir=/share

FROM scratch AS volume
COPY --from=volume-build /installed /

# The server on Alpine. That image has the headers of the server and of libpq.
FROM postgres:${POSTGRES}-alpine AS alpine-build
RUN apk add --no-cache g++ make
COPY . /source
RUN make -C /source -j "$(nproc)" install DESTDIR=/installed

FROM postgres:${POSTGRES}-alpine AS alpine
RUN apk add --no-cache libstdc++
COPY --from=alpine-build /installed/usr /usr
RUN echo 'CREATE EXTENSION lease;' >/docker-entrypoint-initdb.d/lease.sql

# The server. As the last stage, it is the default. Its first start creates the extension in the database POSTGRES_DB.
FROM postgres:${POSTGRES}-bookworm AS server
COPY --from=build /installed/usr /usr
RUN echo 'CREATE EXTENSION lease;' >/docker-entrypoint-initdb.d/lease.sql
