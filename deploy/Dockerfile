# syntax=docker/dockerfile:1
#
# Builds the `tenure` image, which contains the server and the CLI for `kubectl exec`.
#
#     docker build -f deploy/Dockerfile -t registry.example.com/tenure:0.9.0 .
#
# The `drop-in` target follows the conventions of Vault's image; see docs/drop-in.md.
#
#     docker build -f deploy/Dockerfile --target drop-in -t tenure:0.9.0-drop-in .
#
# Requires BuildKit (Docker's default). This is the slow, fully optimized build of `make dist`;
# docs/benchmarks.md has its build time. Later builds take RocksDB from the builder's cache.

FROM rust:1.100-trixie AS build
# Install the packages that .ci/setup and the license notices need in a separate layer.
RUN apt-get update \
    && apt-get install -y --no-install-recommends g++ make libclang-dev python3 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The target directory is not cached: Cargo detects changes by file times, which are unreliable
# between checkouts.
RUN --mount=type=cache,id=tenure-rocksdb,target=/root/.cache/tenure,sharing=locked \
    --mount=type=cache,id=tenure-registry,target=/usr/local/cargo/registry,sharing=locked \
    .ci/build-static --profile=dist \
    && deploy/package/image-files target/dist/tenure /image

FROM build AS drop-in-files
RUN deploy/package/drop-in/files /image

# `make dist-image` builds only the next two stages, from an existing binary. Each must end with CMD.
FROM scratch AS drop-in
COPY --from=drop-in-files /image/drop-in/root/ /
COPY --from=drop-in-files --chown=100:1000 /image/drop-in/vault /vault
COPY --from=drop-in-files --chown=100:1000 /image/empty /home/vault
COPY --from=drop-in-files /image/tenure /usr/bin/tenure
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
WORKDIR /
VOLUME /vault/file /vault/logs
EXPOSE 8200
# The entrypoint starts as root to change the owner of volumes, and then runs Tenure as `vault`.
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["server", "-dev"]

# The minimal image, which has no shell and no libraries. As the last stage, it is the default.
FROM scratch
COPY --from=build /image/root/ /
COPY --from=build /image/tenure /usr/local/bin/tenure
COPY --from=build --chown=65532:65532 /image/empty /home/nonroot
COPY --from=build --chown=65532:65532 /image/empty /var/lib/tenure
# HOME is explicit, because OpenShift assigns a user ID that is not in /etc/passwd.
# SSL_CERT_FILE must stay unset: it would hide the CAs that are mounted in /etc/ssl/certs.
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    HOME=/home/nonroot
WORKDIR /home/nonroot
# A numeric ID lets Kubernetes verify that the user is not root.
USER 65532:65532
# Clients, peers, health checks, metrics.
EXPOSE 8200 8201 8202 9200
ENTRYPOINT ["/usr/local/bin/tenure"]
CMD ["server", "-config=/etc/tenure/config/tenure.hcl"]
