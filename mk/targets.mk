.PHONY: images image-roots cluster-up cluster-down cluster-smoke cluster-lifecycle cluster-writes cluster-spot cluster-durability cluster-pool cluster-tenants cluster-snapshots cluster-conformance cluster-test sim referee mutants write-mutants branches coverage planted help deps build run crds bench fuzz fuzzers mount-suite bare install uninstall clean FORCE

help:
	@cat mk/help.txt

deps:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES) $(TEST_PACKAGES) $(DEVELOPER_PACKAGES)

build: $(PROGRAMS) $(BENCH_PROGRAMS)

# The script replaces the recipe's shell and gets SIGTERM when make ends in any way, so that it unmounts and cleans up.
run:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES)
	@echo 'larder: building (a few minutes the first time)'
	@$(MAKE) $(PARALLEL) -s QUIET=1 PROBE_NOTES= $(B)/bin/larder $(B)/bench/larder-origin $(addprefix $(LIBEXEC)/larder-,node operator mounter keeper master)
	@B=$(B) exec setpriv --pdeathsig TERM bash e2e/run/run.sh

crds:
	@CC='$(CC)' python3 -B mk/crds.py
TEST_CI += docs
TEST_ALL += docs
.PHONY: docs
docs:
	@sh mk/venv.sh $(B) docs-tools mk/docs-requirements.txt
	@python3 -B mk/docs_site.py $(B)

.PHONY: references
references: $(PROGRAMS)
	@python3 -B mk/references.py $(B)

IMAGES := $(patsubst %,$(B)/images/larder-%.tar,mounter node csi master operator)
$(IMAGES): $(B)/images/%.tar: $(LIBEXEC)/% $(B)/bin/larder images/make.py images/oci.py
	$(call say,IMAGE,$@)
	$(Q)python3 -B images/make.py $(B) $(VERSION) $*
images: $(IMAGES)
	@cat $(IMAGES:.tar=.size)
SAMPLE_IMAGE := $(B)/images/larder-origin.tar
$(SAMPLE_IMAGE): $(B)/bench/larder-origin images/make.py images/oci.py
	$(call say,IMAGE,$@)
	$(Q)python3 -B images/make.py $(B) $(VERSION) larder-origin
.PHONY: build-deps try-images cluster-try cluster-cgroup2
build-deps:
	@sh mk/deps.sh $(BUILD_PACKAGES) python3
try-images: $(IMAGES) $(SAMPLE_IMAGE)
cluster-try: try-images
	@sh mk/e2e.sh $(B) e2e/k8s/test_try.py $(ARGS)
cluster-cgroup2:
	@sh mk/deps.sh qemu-system-x86 cpio e2fsprogs
	@sh mk/e2e.sh $(B) -s e2e/k8s/test_cgroup2.py
image-roots: $(PROGRAMS) $(B)/bench/larder-origin
	$(Q)for name in $(notdir $(IMAGES:.tar=)) larder-origin; do python3 -B images/make.py --root $(B) $$name $(B)/images/roots || exit; done

cluster-up: $(IMAGES) $(B)/bench/larder-origin $(B)/bin/kubectl-larder $(B)/bin/kubectl_complete-larder
	@e2e/cluster/up 3
	@e2e/cluster/build all
	@e2e/cluster/load-image $(IMAGES) csi-provisioner csi-snapshotter
	@e2e/cluster/snapshots
	@e2e/cluster/sample-store $(B)/bench/larder-origin
	@echo 'export PATH=$(abspath $(B))/bin:$$PATH PROVISIONER=localhost/csi-provisioner:1 SNAPSHOTTER=localhost/csi-snapshotter:1'
cluster-down:
	@e2e/cluster/down
cluster-smoke: $(IMAGES) $(B)/bin/kubectl-larder $(B)/bench/larder-origin
	@sh mk/e2e.sh $(B) e2e/k8s/test_smoke.py
cluster-lifecycle: build $(IMAGES)
	@sh mk/e2e.sh $(B) -s e2e/k8s/test_lifecycle.py e2e/k8s/test_ipv6.py $(ARGS)
cluster-writes: build $(IMAGES)
	@sh mk/e2e.sh $(B) e2e/k8s/test_writable.py e2e/writes/test_write_programs_in_pods.py $(ARGS)
cluster-spot: build $(IMAGES)
	@sh mk/e2e.sh $(B) -s e2e/writes/test_write_spot.py $(ARGS)
cluster-durability: build $(IMAGES)
	@sh mk/e2e.sh $(B) e2e/k8s/test_durability.py $(ARGS)
cluster-pool: build $(IMAGES)
	@sh mk/e2e.sh $(B) e2e/k8s/test_claim_pool.py $(ARGS)
cluster-tenants: build $(IMAGES)
	@sh mk/e2e.sh $(B) e2e/k8s/test_tenants.py e2e/k8s/test_claims_and_jobs.py e2e/k8s/test_shared_class.py \
		e2e/k8s/test_jobs_in_cluster.py e2e/k8s/test_flood.py e2e/k8s/test_cache_claims.py $(ARGS)
cluster-snapshots: build $(IMAGES)
	@sh mk/deps.sh $(BROWSER_PACKAGES)
	@sh mk/e2e.sh $(B) e2e/k8s/test_volume_snapshots.py e2e/k8s/test_backup_tools.py $(ARGS)

# One day of a platform with three tenants, in DURATION seconds. Every fault is injected once, even if that takes longer.
DURATION ?= 3600
.PHONY: soak-platform
soak-platform: $(IMAGES) $(B)/bin/kubectl-larder
	@SEED=$(SEED) LARDER_SOAK_SECONDS=$(DURATION) LARDER_PART=soak-platform sh mk/e2e.sh $(B) -s --tb=short e2e/k8s/test_platform.py

cluster-conformance: build $(IMAGES)
	@sh mk/e2e.sh $(B) -s e2e/k8s/test_csi_sanity.py e2e/k8s/test_storage_suite.py $(ARGS)

cluster-test: build $(IMAGES)
	@sh mk/e2e.sh $(B) -s -k test_kubernetes.py

# WITHOUT: lists of switches, or "all"; by default each alone, then all.
WITHOUT ?=
mount-suite: build
	@sh mk/mount-suite.sh $(B) $(WITHOUT)

# libFuzzer needs objects of its own, so they are made by clang in a folder of their own.
SECONDS ?= 60
ONLY ?=
FUZZERS := $(if $(ONLY),$(foreach n,$(ONLY),$(filter %/$(n)_fuzz,$(FUZZ_REPLAYS))),$(FUZZ_REPLAYS))
FUZZ_JOBS ?= 1
fuzz:
	@$(MAKE) --no-print-directory fuzzers CC=$(CLANG) B=$(B)/fuzz FUZZER=1
	@sh mk/fuzz.sh $(B)/fuzz $(SECONDS) $(SEED) $(FUZZ_JOBS) $(FUZZERS:$(B)/%=$(B)/fuzz/%)
fuzzers: $(FUZZERS)

# The default rows are written to bench/results.csv and docs/benchmarks.md; rows named by ROW only with UPDATE=1.
ROW ?=
ROUNDS ?= 3
bench:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES) $(BENCH_PACKAGES)
	@$(MAKE) $(PARALLEL) build
	@python3 bench/run.py --build $(B) --rounds $(ROUNDS) $(ROW:%=--row '%') $(if $(filter 1,$(UPDATE)),--update)

# SUITES and BARE_COMMANDS narrow it; git and make are all the trees get before `make run`.
SUITES ?= bookworm trixie
bare:
	@sh mk/bare.sh $(SUITES)

INSTALL_BIN := $(DESTDIR)$(PREFIX)/bin
INSTALL_LIBEXEC := $(DESTDIR)$(PREFIX)/libexec/larder
INSTALL_DOC := $(DESTDIR)$(PREFIX)/share/doc/larder
INSTALL_MAN := $(DESTDIR)$(PREFIX)/share/man/man1
INSTALL_COMPLETION := $(DESTDIR)$(PREFIX)/share/bash-completion/completions
DOCS := $(sort $(wildcard README.md CHANGELOG.md CONTRIBUTING.md bench/README.md bench/results.csv docs/*.md docs/*/*.md docs/*.svg docs/*.png))
install: $(PROGRAMS)
	install -d $(INSTALL_BIN) $(INSTALL_LIBEXEC) $(INSTALL_DOC)
	install -m 755 $(B)/bin/larder $(INSTALL_BIN)/larder
	install -m 755 $(B)/bin/kubectl-larder $(INSTALL_BIN)/kubectl-larder
	ln -sf kubectl-larder $(INSTALL_BIN)/kubectl_complete-larder
	install -m 755 $(filter $(LIBEXEC)/%,$(PROGRAMS)) $(INSTALL_LIBEXEC)
	install -D -m 644 docs/man/larder.1 $(INSTALL_MAN)/larder.1
	install -m 644 LICENSE $(INSTALL_DOC)/LICENSE
	install -D -m 644 docs/man/larder-doctor.1 $(INSTALL_MAN)/larder-doctor.1
	install -D -m 644 docs/man/larder-master.1 $(INSTALL_MAN)/larder-master.1
	install -D -m 644 cli/completion.bash $(INSTALL_COMPLETION)/larder
	install -D -m 644 docs/man/kubectl-larder.1 $(INSTALL_MAN)/kubectl-larder.1
	install -D -m 644 cli/kubectl/completion.bash $(INSTALL_COMPLETION)/kubectl-larder
	for f in $(DOCS); do install -D -m 644 $$f $(INSTALL_DOC)/$$f || exit 1; done

uninstall:
	rm -f $(INSTALL_BIN)/larder $(INSTALL_MAN)/larder.1 $(INSTALL_MAN)/larder-doctor.1 \
		$(INSTALL_MAN)/larder-master.1 \
		$(INSTALL_COMPLETION)/larder
	rm -f $(INSTALL_BIN)/kubectl-larder $(INSTALL_BIN)/kubectl_complete-larder $(INSTALL_MAN)/kubectl-larder.1 \
		$(INSTALL_COMPLETION)/kubectl-larder
	rm -rf $(INSTALL_LIBEXEC) $(INSTALL_DOC)

clean:
	rm -rf $(B)

# The simulator of the masters' consensus, on all processors; SIM_SECONDS, SEED, PROFILE.
SIM_SECONDS ?= 300
SEED ?= 1
PROFILE ?= mixed
sim: $(SIM_PROGRAM)
	@sh mk/sim.sh $(SIM_PROGRAM) $(SIM_SECONDS) $(SEED) $(PROFILE)

# Planted defects that the simulator must find: three of five seeds within MUTANT_STEPS.
MUTANT_STEPS ?= 10000000
quoted = '$(subst ','\'',$(1))'
mutants: $(SIM_PROGRAM)
	@sh mk/mutants.sh $(B) $(MUTANT_STEPS) $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS)) \
		$(call quoted,$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS))  $(call quoted,$(LIBS))

write-mutants: $(patsubst %,$(B)/cache-node/%_test,write/adoption write/delegation write/fleet write/progress write/removals write/rewrites write/rollback write/scale write/simulation fuse/writable/requests)
	@sh mk/write-mutants.sh $(B) $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS)) \
		$(call quoted,$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS)) \
		$(call quoted,$(B)/cache-node.a $(B)/common.a $(LIBS) -lcmocka) $(call quoted,$(FUSE_SIM_WRAPS:%=-Xlinker --wrap=%)) \
		$(call quoted,$(WRITE_SIM_WRAPS:%=-Xlinker --wrap=%)) $(call quoted,$(FLEET_SIM_WRAPS:%=-Xlinker --wrap=%))

# Histories of a million steps in groups that have members of etcd's raft too.
REFEREE_SEEDS ?= 3
referee: $(B)/metadata.a $(B)/common.a
	@sh mk/referee.sh $(B) $(SEED) $(REFEREE_SEEDS) $(call quoted,$(CC) $(CPPFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS))

branches: $(SIM_PROGRAM) $(filter $(B)/metadata/raft/%,$(TESTS))
	@sh mk/branches.sh $(B) $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS)) \
		$(call quoted,$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS)) $(call quoted,$(LIBS))

# The long tests, all or those of STEP; SECONDS is for each fuzz target, MIXED_SECONDS for the step "mixed". Logs are in $(B)/soak/.
STEP ?=
soak: SECONDS = 600
soak:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES) $(TEST_PACKAGES) $(DEVELOPER_PACKAGES)
	@$(MAKE) --no-print-directory build $(SIM_PROGRAM)
	@sh mk/soak.sh $(MAKE) $(B) $(SECONDS) $(STEP)

# What the corpora reach of the decoders, in percent of their lines.
COVERED ?= 90
coverage: $(FUZZERS)
	@sh mk/coverage.sh $(B) $(COVERED) $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS)) \
		$(call quoted,$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS)) $(call quoted,$(LIBS)) $(FUZZERS)

# Off-by-ones in decoders that their corpora (PLANTED_SECONDS=0, in a sanitized build) or libFuzzer must find.
PLANTED_SECONDS ?= 0
planted: $(FUZZ_REPLAYS)
	@sh mk/planted.sh $(B) $(PLANTED_SECONDS) $(call quoted,$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS)) \
		$(call quoted,$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS)) $(call quoted,$(LIBS))
