# The test commands and their parts: docs/testing.md. Each part is a target that can run alone.
TEST_QUICK += test-setup check sim-quick e2e-quick
TEST_CI += write-sim e2e-long check-asan tidy cluster-smoke
TEST_ALL += write-sim write-sim-fresh e2e-long check-asan tidy check-tsan check-clang coverage planted-asan sim mutants write-mutants referee branches e2e-slow e2e-mixed e2e-cluster

.PHONY: test ci ci-checks test-all checkable check check-asan check-tsan check-clang planted-asan sim-quick e2e e2e-quick e2e-slow e2e-mixed \
	e2e-long e2e-cluster tidy tidy-changed

test:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES) $(TEST_PACKAGES)
	@sh mk/test.sh $(MAKE) $(B) $(TEST_QUICK)
ci: deps
	@sh mk/test.sh $(MAKE) $(B) $(TEST_QUICK) $(TEST_CI)
# What CI runs after `make test`.
ci-checks: deps
	@TEST_LOGS=$(B)/ci sh mk/test.sh $(MAKE) $(B) $(TEST_CI)
test-all: deps
	@sh mk/test.sh $(MAKE) $(B) $(TEST_QUICK) $(TEST_ALL)

# The thread sanitizer runs only on code with threads; the decoders, replayed from their corpora, have none, nor has the ring.
THREADED := common/base/task% common/frame/% common/kube/% common/rpc/% common/http/% common/source/% cache-node/% common/master/% metadata/ca/% metadata/chunk/% common/kv/% metadata/node/% metadata/master/% operator-shim/%
CHECKED := $(if $(filter thread,$(SANITIZE)),$(filter-out %/ring_test,$(filter $(THREADED:%=$(B)/%),$(TESTS))),$(TESTS))
REPLAYED := $(if $(filter thread,$(SANITIZE)),,$(FUZZ_REPLAYS))
checkable: build $(CHECKED) $(REPLAYED)
# The long programs start first, so that none runs alone at the end.
LONG_TESTS := $(addprefix $(B)/,cache-node/write/% metadata/% common/source/s3/% common/manifest/%)
check:
	@$(MAKE) $(PARALLEL) checkable
	@$(if $(SANITIZE),,LARDER_FEW_SEEDS=1) sh mk/run-tests.sh $(B) $(filter $(LONG_TESTS),$(CHECKED)) $(filter-out $(LONG_TESTS),$(CHECKED)) -- $(REPLAYED)
check-asan planted-asan: %-asan:
	@$(MAKE) $(PARALLEL) $* B=$(B)/asan SANITIZE=address
# Under ThreadSanitizer, some simulations of the write path exceed the usual time limit.
check-tsan:
	@TEST_SECONDS=1500 $(MAKE) $(PARALLEL) check B=$(B)/tsan SANITIZE=thread
check-clang:
	@$(MAKE) $(PARALLEL) check B=$(B)/clang CC=$(CLANG)

# `check` runs only a quarter of the seeds of these simulations.
WRITE_SIMS := $(VOLUME_SIMS) $(B)/cache-node/fuse/writable/requests_test
.PHONY: write-sim
write-sim: $(WRITE_SIMS)
	@sh mk/run-tests.sh $(B) $^

# Fresh simulated histories give the same replies and records here as in each release.
REPLAY_HISTORIES ?= 3
TEST_CI += replay
TEST_ALL += replay
.PHONY: replay
replay: $(filter-out %/fleet_test %/scale_test %/eviction_test,$(WRITE_SIMS))
	@CC=$(CC) sh mk/replay.sh $(B) $(SEED) $(REPLAY_HISTORIES) $^

SEED_ROUNDS ?= 10
.PHONY: write-sim-fresh
write-sim-fresh: $(WRITE_SIMS)
	@for round in $$(seq $(SEED_ROUNDS)); do \
		seed=$$(shuf -i 1000-2000000000 -n 1); echo "round $$round: LARDER_FIRST_SEED=$$seed"; \
		LARDER_FIRST_SEED=$$seed sh mk/run-tests.sh $(B) $^ || exit; \
	done

sim-quick: $(SIM_PROGRAM)
	@sh mk/sim.sh $(SIM_PROGRAM) 10 $(SEED) $(PROFILE)

# One target, so that the Python set-up runs beside the compiler.
.PHONY: test-setup e2e-venv e2e-bytecode
test-setup: e2e-bytecode checkable $(SIM_PROGRAM)
e2e-venv:
	@sh mk/venv.sh $(B)
# Otherwise each pytest worker compiles all modules. The real run reports any error.
e2e-bytecode: e2e-venv build
	@LARDER_BUILD=$(abspath $(B)) PYTHONDONTWRITEBYTECODE= $(B)/venv/bin/python -m pytest -p no:cacheprovider --collect-only >/dev/null 2>&1 || true

# Most end-to-end tests wait more than they compute, so more of them run at once than there are CPUs.
E2E_JOBS ?= 7
ARGS ?=
e2e-quick: build $(B)/common/source/write/write_test
	@sh mk/e2e.sh $(B) -n $(E2E_JOBS) --dist worksteal -m 'not (slow or cluster or heavy or long)' $(ARGS)
# These compute more, and start several nodes each.
e2e-long: build
	@sh mk/deps.sh $(RUN_PACKAGES) $(TEST_PACKAGES)
	@LARDER_PART=long sh mk/e2e.sh $(B) -n 4 --dist worksteal -m 'long and not (slow or cluster or heavy)' $(ARGS)
e2e-slow: build $(LIVE_TOOLS)
	@sh mk/e2e.sh $(B) -m 'slow and not (cluster or heavy)' --ignore=e2e/cache/test_mixed_load.py $(ARGS)
e2e-mixed: build
	@LARDER_MIXED_SECONDS=180 sh mk/e2e.sh $(B) -s e2e/cache/test_mixed_load.py
e2e-cluster: build $(LIVE_TOOLS) $(IMAGES)
	@sh mk/deps.sh $(BROWSER_PACKAGES)
	@sh mk/e2e.sh $(B) -s -m 'cluster and not heavy' $(ARGS)
e2e: build $(LIVE_TOOLS) $(IMAGES)
	@sh mk/e2e.sh $(B) -m 'not heavy' $(ARGS)

# No stand-in of ours has object versions, so CI runs these on MinIO.
TEST_CI += e2e-versions
.PHONY: e2e-versions
e2e-versions: build
	@LARDER_PART=versions sh mk/e2e.sh $(B) -n 2 e2e/writes/test_undelete.py e2e/writes/test_earlier_states.py \
		e2e/writes/test_restore_property.py e2e/writes/test_restore_faults.py -m heavy -k 'not emulator' $(ARGS)

# SEED=N repeats a run. Each of the tests takes RESTORE_SEEDS seeds.
TEST_ALL += test-restores
RESTORE_SEEDS ?= 300
.PHONY: test-restores
test-restores: build
	@LARDER_RESTORE_SEEDS=$(RESTORE_SEEDS) sh mk/e2e.sh $(B) -n 2 e2e/writes/test_restore_property.py $(ARGS)

TEST_ALL += test-restore-programs
.PHONY: test-restore-programs
test-restore-programs: build
	@sh mk/e2e.sh $(B) e2e/writes/test_restore_programs.py $(ARGS)

TEST_ALL += test-fleet
.PHONY: test-fleet
test-fleet: build
	@sh mk/e2e.sh $(B) -s e2e/writes/test_write_fleet.py $(ARGS)

tidy: $(PB_HEADERS)
	@python3 mk/tidy_test.py 2>$(B)/tidy_test.log || { cat $(B)/tidy_test.log; exit 1; }
	@CC=$(CC) python3 mk/tidy.py --build $(B)
SINCE ?= origin/main
tidy-changed: $(PB_HEADERS)
	@CC=$(CC) python3 mk/tidy.py --build $(B) $(or $(FILES),--since $(SINCE))

# Sources against real servers, emulators and the Hugging Face Hub. SEED=N repeats a run.
TEST_ALL += test-stores
.PHONY: test-stores
test-stores: build $(B)/common/source/write/write_test
	@sh mk/deps.sh $(STORE_PACKAGES)
	@sh mk/e2e.sh $(B) -m heavy e2e/sources e2e/gateway e2e/writes e2e/cli/test_doctor_writes.py \
		--ignore=e2e/writes/test_write_old_kernel.py $(ARGS)
