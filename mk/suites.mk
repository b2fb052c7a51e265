# The long suites, which `make test SUITE="NAME ..."` runs. Each is a target suite-NAME, with its description after ##.
# A suite installs what it needs. docs/testing.md says more.
E2E = sh mk/e2e.sh $(B)
INSTALL = sh mk/deps.sh
quoted = '$(subst ','\'',$(1))'
COMPILE = $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS))
LINK = $(call quoted,$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS))
WRITE_SIMS := $(VOLUME_SIMS) $(B)/cache-node/fuse/writable/requests_test

# ---- in CI ----

suite-long: build ## end-to-end tests that need much CPU time, MinIO or the last release (in CI)
	@LARDER_PART=long $(E2E) -n $(LONG_JOBS) --dist worksteal -m 'long and not (slow or cluster or heavy)' $(ARGS)
	@LARDER_PART=versions $(E2E) -n 3 e2e/writes/test_undelete.py e2e/writes/test_earlier_states.py \
		e2e/writes/test_restore_property.py e2e/writes/test_restore_faults.py -m heavy -k 'not emulator' $(ARGS)

suite-asan: ## the unit tests under AddressSanitizer and UBSan (in CI)
	@$(MAKE) $(PARALLEL) check B=$(B)/asan SANITIZE=address

suite-write-sim: $(WRITE_SIMS) ## the simulations of the write path, with all their seeds (in CI)
	@sh mk/run-tests.sh $(B) $^

REPLAY_HISTORIES ?= 3
suite-replay: $(filter-out %/fleet_test %/scale_test %/eviction_test,$(WRITE_SIMS)) ## namespaces answer as in the last release (in CI)
	@CC=$(CC) sh mk/replay.sh $(B) $(or $(SEED),1) $(REPLAY_HISTORIES) $^

suite-smoke: $(IMAGES) $(B)/bin/kubectl-larder $(B)/bench/larder-origin ## the main path on Kubernetes (in CI)
	@LARDER_PART=smoke $(E2E) e2e/k8s/test_smoke.py

# The analyzers take a quarter of an hour for the whole tree.
LAST_RELEASE := 30e76112
suite-lint: TIDY_OPTIONS := --analyze-since $(LAST_RELEASE)
suite-lint: tidy docs ## `make docs` and `make tidy`, whose analyzers read what changed since the last release (in CI)

# ---- the others ----

suite-slow: build $(LIVE_TOOLS) ## kill loops, failing disks, partitions, deadlines and older releases, one test at a time
	@$(E2E) -m 'slow and not (cluster or heavy)' --ignore=e2e/cache/test_mixed_load.py $(ARGS)
	@LARDER_MIXED_SECONDS=180 $(E2E) -s e2e/cache/test_mixed_load.py

# WITHOUT: lists of switches, or "all"; by default each alone, then all.
WITHOUT ?=
suite-switches: build ## mounts with each fast path off (WITHOUT=), and writes with the FUSE features of Linux 5.15
	@sh mk/mount-suite.sh $(B) $(WITHOUT)
	@LARDER_WITHOUT=passthrough,resend,direct-mmap,expire-only,no-flush,idmap \
		$(E2E) -n $(E2E_JOBS) -m 'not (slow or cluster or heavy)' e2e/writes $(ARGS)

# Under ThreadSanitizer, some simulations of the write path exceed the usual time limit.
suite-compilers: tidy ## the analyzers on all files; the unit tests under ThreadSanitizer, and built by clang
	@TEST_SECONDS=1500 $(MAKE) $(PARALLEL) check B=$(B)/tsan SANITIZE=thread ALL_SEEDS=1
	@$(MAKE) $(PARALLEL) check B=$(B)/asan SANITIZE=address ALL_SEEDS=1
	@$(MAKE) $(PARALLEL) check B=$(B)/clang CC=$(CLANG)

SEED_ROUNDS ?= 10
suite-write-sim-fresh: $(WRITE_SIMS) ## the simulations of the write path with new seeds, SEED_ROUNDS times
	@for round in $$(seq $(SEED_ROUNDS)); do \
		seed=$$(shuf -i 1000-2000000000 -n 1); echo "round $$round: LARDER_FIRST_SEED=$$seed"; \
		LARDER_FIRST_SEED=$$seed sh mk/run-tests.sh $(B) $^ || exit; \
	done

suite-write-mutants: $(WRITE_SIMS) ## those simulations notice when a safety rule is taken out
	@sh mk/write-mutants.sh $(B) $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS)) $(LINK) \
		$(call quoted,$(B)/cache-node.a $(B)/common.a $(LIBS) -lcmocka) $(call quoted,$(FUSE_SIM_WRAPS:%=-Xlinker --wrap=%)) \
		$(call quoted,$(WRITE_SIM_WRAPS:%=-Xlinker --wrap=%)) $(call quoted,$(FLEET_SIM_WRAPS:%=-Xlinker --wrap=%))

RESTORE_SEEDS ?= 20
suite-writes: build ## training jobs beside sick nodes, undo with real programs, and RESTORE_SEEDS new seeds of restores
	@$(E2E) -s e2e/writes/test_write_fleet.py e2e/writes/test_restore_programs.py e2e/writes/test_write_databases.py $(ARGS)
	@LARDER_RESTORE_SEEDS=$(RESTORE_SEEDS) $(E2E) -n 2 e2e/writes/test_restore_property.py $(ARGS)

# The simulator must find each planted defect with three of five seeds within MUTANT_STEPS.
SIM_SECONDS ?= 300
PROFILE ?= mixed
MUTANT_STEPS ?= 10000000
REFEREE_SEEDS ?= 3
suite-raft: $(SIM_PROGRAM) $(filter $(B)/metadata/raft/%,$(TESTS)) ## the masters' simulator, its planted defects, Raft's branches, and etcd's Raft
	@sh mk/sim.sh $(SIM_PROGRAM) $(SIM_SECONDS) $(or $(SEED),$$(date +%s)) $(PROFILE)
	@sh mk/mutants.sh $(B) $(MUTANT_STEPS) $(COMPILE) $(LINK) $(call quoted,$(LIBS))
	@sh mk/branches.sh $(B) $(COMPILE) $(LINK) $(call quoted,$(LIBS))
	@sh mk/referee.sh $(B) $(or $(SEED),1) $(REFEREE_SEEDS) $(COMPILE)

# COVERED is in percent of the decoders' lines.
COVERED ?= 90
suite-decoders: $(FUZZERS) ## the fuzz corpora reach 90% of each decoder, and find planted off-by-one errors
	@sh mk/coverage.sh $(B) $(COVERED) $(COMPILE) $(LINK) $(call quoted,$(LIBS)) $(FUZZERS)
	@$(MAKE) $(PARALLEL) planted B=$(B)/asan SANITIZE=address

suite-stores: build $(B)/common/source/write/write_test ## real servers and emulators of the stores, and a public S3 suite against the gateway
	@$(INSTALL) $(STORE_PACKAGES)
	@$(E2E) -m heavy e2e/sources e2e/gateway e2e/writes e2e/cli/test_doctor_writes.py e2e/s3suite \
		e2e/datasets/test_added_mounts.py --ignore=e2e/writes/test_write_old_kernel.py $(ARGS)

suite-engines: build hadoop ## the connector with Hadoop, Spark, Hive and NiFi, and examples/ with real engines (15 GB)
	@$(INSTALL) maven default-jre-headless
	@$(MAVEN) checkstyle:check test
	@sh mk/venv.sh $(B) engines examples/engines/requirements.txt
	@$(E2E) -m heavy e2e/connector e2e/engines $(ARGS)

suite-observe: build ## the console in Chromium, sizing against real runs, Jaeger and OpenSearch
	@$(INSTALL) $(BROWSER_PACKAGES) rsyslog rsyslog-elasticsearch
	@$(E2E) -m heavy e2e/observe $(ARGS)

suite-cluster: build $(LIVE_TOOLS) $(IMAGES) ## all tests on the local Kubernetes that need no further large program
	@$(INSTALL) $(BROWSER_PACKAGES)
	@$(E2E) -s -m 'cluster and not heavy' $(ARGS)

suite-cluster-heavy: build $(IMAGES) ## the others on that cluster: Kubernetes' storage suite, pools on claims, many tenants
	@$(E2E) -s -m 'cluster and heavy' $(patsubst %,--ignore=e2e/k8s/test_%.py,try push platform) $(ARGS)

suite-packages: dist try-images $(IMAGE_TARGETS) ## the archive, the packages, the Slurm example, `make push` and deploy/try
	@$(INSTALL) debootstrap systemd-container iproute2 skopeo fuse3 slurmctld slurmd slurm-client munge
	@LARDER_IMAGE_DIRS='$(IMAGE_DIRS)' $(E2E) e2e/packaging/test_archive.py e2e/packaging/test_package.py e2e/k8s/test_push.py \
		e2e/k8s/test_try.py $(ARGS)
	@unshare --net sh -ec 'ip link set lo up; ip address add 10.70.0.1/32 dev lo; $(E2E) e2e/packaging/test_slurm.py $(ARGS)'

suite-hosts: build arm64-tools $(B)/cache-node/peer/transfer_test ## in QEMU: arm64, pages of 16 KiB, Linux 6.1, soft RoCE and cgroup v2
	+@$(ARM64_MAKE) images portable check-emulated
	@$(INSTALL) qemu-system-arm qemu-system-x86 cpio e2fsprogs xfsprogs iproute2
	@$(E2E) e2e/packaging/test_large_pages.py e2e/cache/test_block_sizes.py e2e/mount/test_old_kernel.py \
		e2e/writes/test_write_old_kernel.py e2e/cache/test_soft_roce.py e2e/k8s/test_cgroup2.py $(ARGS)

# ---- hours each; SUITE=all leaves them out ----

# STEP names steps of mk/soak.sh. SECONDS is for each fuzz target, MIXED_SECONDS for the step "mixed".
STEP ?=
suite-soak: SECONDS = 600
suite-soak: build $(SIM_PROGRAM) ## hours of kills and faults on one machine (STEP=); not in all
	@sh mk/soak.sh $(MAKE) $(B) $(SECONDS) $(STEP)

# Every fault is injected once, even if that takes longer than DURATION seconds.
DURATION ?= 3600
suite-soak-platform: $(IMAGES) $(B)/bin/kubectl-larder ## three tenants on Kubernetes, through an upgrade and faults (DURATION=); not in all
	@LARDER_SOAK_SECONDS=$(DURATION) LARDER_PART=soak-platform $(E2E) -s --tb=short e2e/k8s/test_platform.py
