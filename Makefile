# Shortcuts for common commands. `make help` lists them.

.PHONY: help build check test repeat full lint doc generate dev image release e2e scale nemesis protocols upgrade failover backlog large sim soak fuzz mutants bench cost etcdclients ci

help: ## List the targets.
	@grep -hE '^[a-z0-9]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9]+):.*## /\1\t/' | expand -t 13

build: ## Build the optimized binary with the operator, as in the image.
	cargo build --profile dist --package synod

check: ## Check formatting and lints, and run the unit tests: the quick check after an edit.
	.ci/run format clippy unit

test: ## Run the tests that need neither root nor a cluster.
	cargo test
	cargo test --test system

repeat: ## Find tests that fail by chance on a busy host: make repeat ROUNDS=20 ARGUMENTS="--lib queue"
	tests/repeat $(ARGUMENTS)

full: ## Run the tests of `make test` with all seeds, the real sizes and the real waits.
	SYNOD_TEST_EFFORT=full cargo test --profile full
	SYNOD_TEST_EFFORT=full cargo test --profile full --test system

lint: ## Check formatting, scripts, dependencies and lints (needs micromamba).
	.ci/run format scripts dependencies clippy minimal

doc: ## Build the documentation and check its links.
	.ci/run rustdoc

generate: ## Generate the custom resource definitions, the reference of the primitive types, and the messages of the SDKs.
	cargo xtask crds
	cargo xtask reference
	for language in go python typescript; do src/sdk/$$language/generate || exit; done

dev: ## Run the sample group on this host.
	cargo run -- dev config/samples/partitiongroup.yaml

image: ## Build the container image. Needs no container engine. For another architecture: make image ARCHITECTURE=amd64
	.ci/image

release: ## Build the archives, images, chart and checksums, and verify the crates: make release ARCHITECTURES=amd64
	.ci/release
	.ci/package

e2e: ## Test on Kubernetes: on the cluster of KUBECONFIG, or on a new local one (needs root and micromamba).
	SYNOD_TEST_EFFORT=full tests/e2e/run

scale: ## Measure the operator with many groups (needs micromamba): make scale COUNT=1000
	tools=$$(.ci/tools kubernetes etcd) && CLUSTER_BIN=$$tools SYNOD_SCALE_GROUPS=$(or $(COUNT),1000) \
		cargo test --profile dist --package synod-tests --features cluster --test apiserver many_groups -- --nocapture

nemesis: ## Test real processes under pauses and network partitions (needs root): make nemesis SECONDS=600
	SYNOD_TEST_EFFORT=full SYNOD_PROCESSES_SECONDS=$(or $(SECONDS),600) cargo test --profile full --features synod-tests/cluster \
		--test system --test hosts -- --nocapture processes:: network::

protocols: ## Run the tests of processes and faults, and those on Kubernetes, with Log and with Paxos.
	.ci/run protocols e2e_protocols

upgrade: ## Test a rolling upgrade from the last release, and a rollback.
	.ci/run upgrade

failover: ## Measure how long clients wait after a leader is killed or paused: make failover KILLS=21
	$(MAKE) bench ARGUMENTS="--set failover --rounds $(or $(KILLS),21)"

backlog: ## Publish and consume a stream that is larger than memory, with failures (needs 35 GiB of disk): make backlog MIB=10240
	SYNOD_BACKLOG_MIB=$(MIB) .ci/run backlog

large: ## Check an object of 1 GiB, collections of 1,000,000 elements, and 200,000 keys as in etcd (needs 5 GiB of disk).
	.ci/run large

sim: ## Replay one simulation with its event log: make sim SEED=42
	SYNOD_SIM_SEED=$(SEED) cargo test --profile dist --package synod-testkit --test sim -- --nocapture

soak: ## Run many simulations: make soak SEEDS=100000
	SYNOD_TEST_EFFORT=full SYNOD_SIM_SEEDS=$(or $(SEEDS),100000) cargo test --profile dist --package synod-testkit --test sim -- --nocapture

fuzz: ## Fuzz a decoder (needs a nightly toolchain): make fuzz DECODER=manifest ARGUMENTS=-max_total_time=60
	SYNOD_FUZZ_CORPUS=write cargo test --workspace --test offline samples_of_every_type
	cd tests/offline/fuzz && cargo +nightly fuzz run --fuzz-dir . $(DECODER) corpus/$(DECODER) -- $(ARGUMENTS)

mutants: ## Insert known bugs into a copy and check that the tests find them.
	cargo xtask mutants

bench: ## Compare the performance with etcd and NATS (needs Go): make bench ARGUMENTS="--rounds 1 --keys 10000"
	cargo build --profile dist --package synod --bin synod --example etcd_floor
	cargo bench --profile dev --package synod-tests --bench etcd -- $(ARGUMENTS)

cost: ## Check the cost of a request against its budget (needs micromamba), or record it: make cost ARGUMENTS=record
	tests/bench/cost/run $(ARGUMENTS)

etcdclients: ## Test with etcdctl and with etcd clients for Go, Python and Rust (needs Go and Python).
	.ci/run etcd_clients

ci: ## Run all checks of CI, or some: make ci STAGES="package compat"
	.ci/run $(STAGES)
