# Build these images in the top folder of a clone:
#   docker build -f examples/containers/Dockerfile -t postgres-lease .
#   docker build -f examples/containers/Dockerfile -t leasectl --target leasectl .
#   docker build -f examples/containers/Dockerfile -t postgres-lease:alpine --target alpine .
#   docker build -f examples/containers/Dockerfile -t lease-volume --target volume .
#
# --build-arg POSTGRES=18 selects another version of the server.
#
# The server's first start creates the extension, in /docker-entrypoint-initdb.d/lease.sql. That is too late for scripts
# that sort earlier, such as 01-schema.sql. With an existing data volume, run CREATE EXTENSION lease yourself.
#
# To mount the image volume, add its share to extension_control_path, and its lib to dynamic_library_path. With
# CloudNativePG, push it, and list it in spec.postgresql.extensions with name: lease and its image.reference. Build it for
# the server's CPU and VOLUME_FOR.
ARG POSTGRES=17
# An existing data volume needs the Debian release that created it, because collations differ between releases.
# Today's postgres:17 needs --build-arg DEBIAN=trixie.
ARG DEBIAN=bookworm
# The version and the Debian release of the server that mounts the image volume, such as 18.1-trixie
ARG VOLUME_FOR=18-trixie

FROM postgres:${POSTGRES}-${DEBIAN} AS build
COPY examples/containers/install-build-tools /
RUN /install-build-tools libpq-dev
COPY . /source
RUN make -C /source -j "$(nproc)" install DESTDIR=/installed bindir=/usr/local/bin
RUN /source/test/harness/check-load /opt/original-postgres /source/lease.so

# leasectl alone, as the base of a job's image
FROM debian:bookworm-slim AS leasectl-build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make libpq-dev
COPY . /source
RUN make -C /source -j "$(nproc)" leasectl

FROM debian:bookworm-slim AS leasectl
RUN apt-get update && apt-get install -y --no-install-recommends libpq5 && rm -rf /var/lib/apt/lists/*
COPY --from=leasectl-build /source/build/leasectl/leasectl /usr/local/bin/leasectl
# This is the user nobody. Kubernetes needs the number to verify runAsNonRoot.
USER 65534:65534
ENTRYPOINT ["leasectl"]

# The extension alone, as an image volume for PostgreSQL 18 or later
FROM postgres:${VOLUME_FOR} AS volume-build
COPY examples/containers/install-build-tools /
RUN /install-build-tools
COPY . /source
RUN make -C /source -j "$(nproc)" install LEASECTL= DESTDIR=/installed pkglibdir=/lib datadir=/share
RUN /source/test/harness/check-load /opt/original-postgres /source/lease.so

FROM scratch AS volume
COPY --from=volume-build /installed /

# The server on Alpine, which is untested. That image has the headers of the server and of libpq.
FROM postgres:${POSTGRES}-alpine AS alpine-build
RUN apk add --no-cache g++ make
COPY . /source
RUN make -C /source -j "$(nproc)" install DESTDIR=/installed

FROM postgres:${POSTGRES}-alpine AS alpine
RUN apk add --no-cache libstdc++
COPY --from=alpine-build /installed/usr /usr
RUN echo 'CREATE EXTENSION IF NOT EXISTS lease;' >/docker-entrypoint-initdb.d/lease.sql

# The server. As the last stage, it is the default. Its first start creates the extension in the database POSTGRES_DB.
FROM postgres:${POSTGRES}-${DEBIAN} AS server
COPY --from=build /installed/usr /usr
RUN echo 'CREATE EXTENSION IF NOT EXISTS lease;' >/docker-entrypoint-initdb.d/lease.sql
