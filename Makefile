# The first run on a machine installs missing Debian packages and compiles RocksDB.
CARGO := .ci/cargo
TENURE := "$${CARGO_TARGET_DIR:-target}/debug/tenure"
RELEASE := "$${CARGO_TARGET_DIR:-target}/release/tenure"
CLIENT := "$${CARGO_TARGET_DIR:-target}/client/tenure"
# Cargo's directory for the dist profile, which also receives the packages.
DIST := "$${CARGO_TARGET_DIR:-target}/dist"
DIST_VERSION = $(shell deploy/package/version)
PREFIX ?= /usr/local
BENCH := "$${CARGO_TARGET_DIR:-target}/release/tenure-bench"
.DEFAULT_GOAL := help
.PHONY: help client dist-client dist-wheel test-client-build test-macos-link test-systemd test-go-modules test-ldap-vault test-active-directory simulate suite benchmark release install dist dist-build dist-image dist-chart dist-sbom test-dist demo demo-agent test stress test-features t test-unit test-slow test-clients test-sdks test-go-latest test-migrate test-cloud-seals test-helm test-kubernetes test-monitoring test-upgrade test-postgres-18 test-mysql-8 test-liveness test-soak test-setup test-deploy test-proto test-console test-console-build ui ui-screenshot bench-console docs lint rustdoc deny fmt check build conformance compare bench-failover bench-fleet \
	bench-compare bench-growth bench-database bench-crl bench-ready bench-replicas bench-steady bench-transit bench-tree bench-expiry bench-build agent-full core-full policies-full faults-full snapshot-memory-full

help: ## list the targets
	@grep -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 24

build: ## the tenure binary, into target/debug/tenure
	$(CARGO) build --locked -p tenure-cli

release: ## an optimized binary, into target/release/tenure
	$(CARGO) build --locked --release -p tenure-cli

# Plain Cargo, because .ci/cargo would compile RocksDB.
client: ## the command without the server, for Linux or macOS, into target/client/tenure; needs no C++
	cargo build --locked --profile=client -p tenure-cli --no-default-features

# sudo usually has no Rust toolchain, so under sudo this installs the binary that `make release` built.
install: $(if $(SUDO_USER),,release) ## the binary, man pages and shell completions, under PREFIX (/usr/local)
	deploy/package/install $(RELEASE) "$(DESTDIR)$(PREFIX)"

dist-build:
	@command -v python3 >/dev/null || .ci/apt-install python3
	.ci/build-static --profile=dist

dist: dist-build ## the static, fastest binary (slow to compile), its tarball, Debian package and checksums, into target/dist
	deploy/package/dist $(DIST)/tenure $(DIST)

# The other release files; see docs/internals/releasing.md.
dist-image: dist-build
	rm -f $(DIST)/tenure-*.image.tar
	deploy/package/image $(DIST)/tenure tenure:$(DIST_VERSION) $(DIST)/tenure-$(DIST_VERSION)-linux-$$(uname -m).image.tar
	deploy/package/checksums $(DIST)

dist-client: client
	rm -f $(DIST)/tenure-client-*.tar.gz
	deploy/package/client $(CLIENT) $(DIST)
	deploy/package/checksums $(DIST)

dist-wheel:
	rm -f $(DIST)/tenure_*.whl
	build=$$(.ci/python-tool build==1.3.0 pyproject-build) && "$$build" --wheel --outdir $(DIST) sdk/python
	deploy/package/checksums $(DIST)

dist-chart:
	rm -f $(DIST)/tenure-*.tgz
	helm=$$(command -v helm || .ci/helm) && "$$helm" package deploy/helm/tenure --destination $(DIST) \
	  --version $(DIST_VERSION) --app-version $(DIST_VERSION)
	deploy/package/checksums $(DIST)

dist-sbom:
	mkdir -p $(DIST) && rm -f $(DIST)/tenure-*.cdx.json
	deploy/package/sbom $(DIST)/tenure-$(DIST_VERSION).cdx.json
	deploy/package/checksums $(DIST)

demo: ## a three-node cluster: unsealing, tokens, revocation, failover
	$(CARGO) build --locked --workspace --bin tenure --example demo
	"$${CARGO_TARGET_DIR:-target}/debug/examples/demo"

demo-agent: ## the agent: login, a leased database user, caching, revocation
	$(CARGO) build --locked --workspace --bin tenure --example demo_agent
	"$${CARGO_TARGET_DIR:-target}/debug/examples/demo_agent"

test: ## the main suite: the demos, units, properties, crash tests, clusters of real processes
	.ci/stages test

stress: test-setup ## repeat the tests whose names contain T under load, N (20) times: `make stress T=step_down`
	$(if $(T),,$(error name a test, as in `make stress T=step_down`))
	.ci/stress $(or $(N),20) $(T)

test-console-build:
	.ci/console check

# A workspace build enables the features of every crate and test, which hides a missing one.
test-features:
	$(CARGO) check --locked -p tenure-cli
	$(CARGO) check --locked -p tenure-cli --no-default-features
	$(CARGO) check --locked -p tenure-client

# The end-to-end tests need the binary of another crate. Other crates are built on their own.
t: ## one crate's unit tests by name: `make t P=backends T=pki`; P=tests selects the cluster tests
	$(if $(P),,$(error name a crate, as in `make t P=backends T=pki`))
ifeq ($(P),tests)
	$(CARGO) build --locked --workspace --bin tenure --test e2e --test faults
	.ci/nextest --test e2e --test faults $(T)
else
	.ci/nextest -p tenure-$(P) --lib $(T)
endif

test-unit: ## the unit tests only; needs neither Python nor a database
	.ci/nextest --lib

# Building a test as well selects the same features as `make test`, so nothing is compiled twice.
simulate: ## the simulator, on new seeds for SECONDS (600), JOBS at a time; SEED=n replays one
	OPTIMIZE=$(or $(OPTIMIZE),1) $(CARGO) build --locked --workspace --bin tenure-sim --test seeds
	"$${CARGO_TARGET_DIR:-target}/debug/tenure-sim" $(if $(SEED),replay $(SEED) --trace $(addprefix --log=,$(LOG)),run \
	  --seconds $(or $(SECONDS),600) $(addprefix --jobs=,$(JOBS))) $(addprefix --length=,$(LENGTH))

# A target with the comment `#: S=NAME` is a suite, and one with `#: B=NAME` is a benchmark.
suite: ## a suite that `make test` leaves out: `make suite S=upgrade`; without S, lists them
	@target=$$(.ci/find-target suite S '$(S)') && $(MAKE) --no-print-directory "$$target"

benchmark: ## a benchmark, on a release build: `make benchmark B=compare`, with options in ARGS; without B, lists them
	@target=$$(.ci/find-target benchmark B '$(B)') && $(MAKE) --no-print-directory "$$target"

test-slow: test-setup #: S=slow the tests that have a time bound, with that bound, and the full input sweeps (about 10 minutes)
	OPTIMIZE=$(or $(OPTIMIZE),1) TENURE_TEST_SLOW=1 .ci/nextest --profile slow

test-setup:
	.ci/setup --tests >/dev/null
	.ci/test-tools

test-upgrade: build #: S=upgrade rolling upgrades from earlier releases, which it builds, and their clients afterwards
	tests/upgrade/run $(TENURE) $(RELEASES)

test-console: build test-setup test-console-build #: S=console the web console in Chromium, against a three-node cluster; T=word selects tests
	.ci/console test $(TENURE) $(T)

test-dist: dist dist-image #: S=dist the tarball, the Debian package, the image, old CPUs, `cargo install` and `cargo package`
	tests/dist/run $(DIST)

test-client-build: build client #: S=client-build the client build against a server
	.ci/isolated tests/dist/client $(CLIENT) $(TENURE)

test-macos-link: #: S=macos-link cross-compile and link the client for macOS, without running it; needs micromamba
	tests/dist/link-macos

test-systemd: dist #: S=systemd the Debian package's unit under systemd, in a container; needs root
	tests/dist/systemd $(DIST)/tenure_*.deb

test-go-modules: build #: S=go-modules the Go SDK as a module, with Debian 13's libraries; needs micromamba or TENURE_TEST_GO
	tests/sdk/go-modules $(TENURE)

test-clients: build test-setup #: S=clients third-party clients, such as OpenTofu with the Vault provider; needs micromamba
	tests/clients/run $(TENURE) $(CLIENTS)

test-sdks: test-setup #: S=sdks the session scenarios and each guide's service against a real cluster; SDKS=go selects one SDK
	$(CARGO) build --locked --workspace --all-targets
	$(if $(filter python%,$(or $(SDKS),python)),.ci/python-examples python >/dev/null)
	.ci/isolated tests/sdk/run $(TENURE) $(SDKS)
	$(if $(filter-out rust,$(or $(SDKS),all)),.ci/isolated tests/sdk/services $(TENURE) $(filter-out rust,$(SDKS)))
	$(if $(filter python%,$(or $(SDKS),python)),.ci/isolated tests/sdk/recipes $(TENURE))
	$(if $(filter python%,$(or $(SDKS),python)),tests/sdk/installed/run $(TENURE))

test-go-latest: build test-setup #: S=go-latest the Go SDK's tests and scenarios with a current Go; needs micromamba or TENURE_TEST_GO
	export TENURE_TEST_GO="$${TENURE_TEST_GO:-$$(.ci/go-latest)}"; [ -n "$$TENURE_TEST_GO" ] && \
	  .ci/isolated sh -c 'sdk/go/check "$$0" && tests/sdk/run "$$0" go' $(TENURE)

test-migrate: build test-setup #: S=migrate `tenure migrate` from a real Vault and OpenBao with 10,000 secrets each; needs micromamba
	tests/migrate/run $(TENURE)

test-ldap-vault: build test-setup #: S=ldap-vault LDAP logins, hvac's LDAP tests and a migration, compared with Vault; needs micromamba
	tests/ldap/run $(TENURE) vault

test-active-directory: build #: S=active-directory LDAP logins against Samba's Active Directory; needs root
	tests/ldap/run $(TENURE) active-directory

test-cloud-seals: #: S=cloud-seals the mock of Google Cloud KMS and Azure Key Vault against the vendors' Python clients
	tests/cloud-seals/run

test-helm: build #: S=helm lint the Helm chart, and check what it renders; needs Helm 3 or micromamba
	tests/helm/run $(TENURE)

test-kubernetes: #: S=kubernetes the chart on a real Kubernetes under load: restarts, upgrades, faults, restore; needs root
	$(CARGO) build --locked -p tenure-cli -p tenure-tests --bin tenure --bin kubernetes_load
	tests/kubernetes/run $(STEPS)

test-monitoring: build #: S=monitoring the alert rules with promtool, and the dashboard against a real Prometheus
	tests/monitoring/run $(TENURE)

test-postgres-18: #: S=postgres-18 the database tests on PostgreSQL 18; needs micromamba
	tests/postgres-18

test-mysql-8: test-setup #: S=mysql-8 the MySQL tests on MySQL 8.4 instead of MariaDB; needs micromamba
	tests/mysql-8

test-liveness: #: S=liveness 20 seeds of slow, hung and paused nodes, with safety and liveness checks
	OPTIMIZE=$(or $(OPTIMIZE),1) TENURE_TEST_SLOW=1 .ci/nextest --test-threads 1 --run-ignored only liveness::

test-soak: build #: S=soak 90 simulated days, idle and busy: memory, disk and CPU must not grow
	.ci/isolated tests/soak/run $(TENURE)

conformance: build ## the HTTP API against the conformance suite, with totals
	.ci/isolated tests/conformance/run --tenure $(TENURE) --probes tests/conformance/suite

compare: ## the same requests and command lines against Tenure and OpenBao, which it downloads (minutes)
	$(CARGO) build --locked -p tenure-cli
	bao="$$(.ci/bao)"; for tool in compare commands templates; do \
	  tests/conformance/$$tool --tenure "$${CARGO_TARGET_DIR:-target}/debug/tenure" --bao "$$bao" || exit 1; done; \
	  TENURE_TEST_BAO="$$bao" $(CARGO) test --locked -p tenure-tests --test e2e -- token_commands

test-deploy: ## the manifests of deploy/ against the Kubernetes schemas
	.ci/kubernetes-validate

test-proto: ## lint the proto files, and check for breaking changes
	.ci/buf

docs: ## regenerate the generated pages in docs/, and the Go stubs
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-proto --test integration reference
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-backends --test docs
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-server --lib description::reference
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-agent --test integration template_docs
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-agent inject
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-cli --lib reference
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q -p tenure-tests --test checks docs::
	TENURE_WRITE_DOCS=1 tests/docs/versions
	sdk/go/generate

ui: ## rebuild the web console's bundle in ui/dist, after a change in ui/ or proto/
	.ci/console build

ui-screenshot: build test-setup
	.ci/console test $(TENURE) --readme

lint: ## clippy; warnings are errors
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

# Without the harness, the simulator and the load generator, the features are those that test-features checks.
rustdoc: ## the Rust documentation, into target/doc; warnings and broken links are errors
	RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links' \
	  $(CARGO) doc --locked --keep-going --workspace --exclude tenure-tests --exclude tenure-sim --exclude tenure-bench \
	  --lib --no-deps --document-private-items

deny: ## the licences, sources and banned crates of the dependencies; `make check` adds advisories
	.ci/deny bans licenses sources

fmt: ## format the code
	cargo fmt --all

check: lint ## formatting, lints, licences and advisories
	cargo fmt --all --check
	.ci/deny

# The comparison reports any peer that could not be installed.
bench-compare: bench-build #: B=compare every published comparison with OpenBao, Vault (needs micromamba) and etcd (about 13 minutes)
	$(BENCH) compare $(addprefix --openbao=,$(shell .ci/bao)) \
	  $(addprefix --vault=,$(shell .ci/vault)) $(addprefix --etcd=,$(shell .ci/etcd)) $(ARGS)

bench-growth: bench-build #: B=growth a million tokens: throughput, memory, disk, recovery; rewrites docs/operations/sizing.md (about 5 minutes)
	$(BENCH) growth --page docs/operations/sizing.md $(ARGS)

bench-failover: bench-build #: B=failover the gap in writes when the active node is killed with SIGKILL
	$(BENCH) failover $(ARGS)

bench-fleet: bench-build #: B=fleet 10,000 clients with streams: memory, idle CPU, and resuming after a leader kill (about 3 minutes)
	$(BENCH) fleet $(ARGS)

bench-ready: bench-build #: B=ready time to ready with 1,000 and with 200,000 live leases: fails when it grows
	$(BENCH) ready $(ARGS)

bench-tree: bench-build #: B=tree trees and prefixes of 10,000 and 100,000 revoked at once, and their clean-up (about 5 minutes)
	$(BENCH) tree --openbao "$$(.ci/bao)" $(ARGS)

bench-expiry: bench-build #: B=expiry 10,000 and 50,000 tokens and leases that are due at once (about 5 minutes)
	$(BENCH) expiry --openbao "$$(.ci/bao)" $(ARGS)

bench-database: bench-build #: B=database 10,000 database users due at once, and 100,000 while the database is down for a day (about 20 minutes)
	$(BENCH) database $(ARGS)

bench-transit: bench-build #: B=transit encryptions by one node and by three: fails if a request is forwarded
	$(BENCH) transit $(ARGS)

bench-replicas: bench-build #: B=replicas the leader's CPU time for reads that one and three non-voters serve
	$(BENCH) replicas $(ARGS)

bench-crl: bench-build #: B=crl rotating and fetching a CRL of 100,000 entries (about 2 minutes)
	$(BENCH) crl $(ARGS)

bench-steady: bench-build #: B=steady ten minutes of full load: fails on a spurious election
	$(BENCH) steady $(ARGS)

bench-console: release test-setup #: B=console the web console with 10,000 secrets and 10,000 tokens: first rows and scrolling
	.ci/console test $(RELEASE) --benchmark

# Together, they have the features of `make release`. Built alone, the load generator would compile its dependencies again.
bench-build:
	$(CARGO) build --locked --release -p tenure-cli -p tenure-bench

agent-full: build #: S=agent-full an agent renews 10,000 leases and 10,000 tokens across a failover (about 10 minutes)
	TENURE_FAULT_SCALE=100 $(CARGO) test --locked -p tenure-tests --test e2e -- --include-ignored --nocapture \
	  renewal::leases_survive_failover ten_thousand_tokens_survive_failover

core-full: #: S=core-full the tests of the core that make test leaves out: a tree of 100,000 tokens, a million ciphertexts
	$(CARGO) test --locked --release -p tenure-core -- --ignored

policies-full: #: S=policies-full policies against their naive model, 10,000,000 triples
	TENURE_POLICY_TRIPLES=10000000 $(CARGO) test --locked -p tenure-core policy

faults-full: test-setup #: S=faults-full the crash tests at full scale (hours)
	TENURE_FAULT_SCALE=100 $(CARGO) test --locked -p tenure-tests --test e2e --test faults

snapshot-memory-full: #: S=snapshot-memory-full memory of snapshots at 5 GiB of state
	TENURE_SNAPSHOT_MIB=5120 $(CARGO) test --locked -p tenure-raft --test snapshot_memory -- --nocapture
