# syntax=docker/dockerfile:1
#
# Builds the `tenure` image, which contains the server and the CLI for `kubectl exec`.
#
#     docker build -f deploy/Dockerfile -t registry.example.com/tenure:0.5.0 .
#
# Requires BuildKit (Docker's default). This is the slow, fully optimized build of `make dist`;
# docs/benchmarks.md has its build time. Later builds take RocksDB from the builder's cache.

FROM rust:1.95-trixie AS build
# Install the packages that .ci/setup needs in a separate layer.
RUN apt-get update \
    && apt-get install -y --no-install-recommends g++ make libclang-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The target directory is not cached: Cargo detects changes by file times, which are unreliable
# between checkouts. /data becomes the parent of the server's data directory.
RUN --mount=type=cache,id=tenure-rocksdb,target=/root/.cache/tenure,sharing=locked \
    --mount=type=cache,id=tenure-registry,target=/usr/local/cargo/registry,sharing=locked \
    .ci/cargo build --locked --profile=dist -p tenure-cli \
    && cp target/dist/tenure /tenure \
    && mkdir /data

# Provides only glibc, libgcc and libstdc++, from the same Debian release. It has no shell or
# package manager.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /tenure /usr/local/bin/tenure
COPY --from=build --chown=65532:65532 /data /var/lib/tenure
# A numeric ID lets Kubernetes verify that the user is not root.
USER 65532:65532
# Clients, peers, health checks, metrics.
EXPOSE 8200 8201 8202 9200
ENTRYPOINT ["/usr/local/bin/tenure"]
CMD ["server", "-config=/etc/tenure/config/tenure.hcl"]
