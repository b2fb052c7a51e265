# `make test` and its parts: docs/testing.md. The long suites are in suites.mk.
SUITE ?=
SEED ?=
ARGS ?=
QUICK_PARTS := test-setup check sim-quick e2e-quick
CI_SUITES := long asan write-sim replay smoke lint
SUITES := $(shell sed -n 's/^suite-\([a-z-]*\):.* ## .*/\1/p' mk/suites.mk)
CHOSEN_SUITES := $(patsubst ci,$(CI_SUITES),$(patsubst all,$(filter-out soak%,$(SUITES)),$(SUITE)))
UNKNOWN_SUITES := $(filter-out $(SUITES),$(CHOSEN_SUITES))

.PHONY: test checkable check sim-quick e2e e2e-quick tidy tidy-changed $(SUITES:%=suite-%)

# The suites that CI does not run draw new seeds.
test:
ifneq ($(UNKNOWN_SUITES),)
	@$(if $(filter-out list,$(UNKNOWN_SUITES)),echo 'no such suite: $(UNKNOWN_SUITES)' >&2;) \
		printf '  %-17s%s\n' ci '$(CI_SUITES)' all 'all but the last two'; \
		sed -n 's/^suite-\([a-z-]*\):.* ## /\1\t/p' mk/suites.mk | awk -F '\t' '{ printf "  %-17s%s\n", $$1, $$2 }'; \
		test '$(SUITE)' = list
else ifneq ($(SUITE),)
	@$(MAKE) --no-print-directory deps
	@$(if $(filter-out $(CI_SUITES),$(CHOSEN_SUITES)),LARDER_NEW_SEEDS=1) TEST_LOGS=$(B)/suites \
		sh mk/test.sh $(MAKE) $(B) $(CHOSEN_SUITES:%=suite-%)
else
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES) $(TEST_PACKAGES)
	@sh mk/test.sh $(MAKE) $(B) $(QUICK_PARTS)
endif

# The thread sanitizer runs only on code with threads; the decoders, replayed from their corpora, have none, nor has the ring.
THREADED := common/base/task% common/frame/% common/kube/% common/rpc/% common/http/% common/source/% cache-node/% common/master/% metadata/ca/% metadata/chunk/% common/kv/% metadata/node/% metadata/master/% operator-shim/%
CHECKED := $(if $(filter thread,$(SANITIZE)),$(filter-out %/ring_test,$(filter $(THREADED:%=$(B)/%),$(TESTS))),$(TESTS))
REPLAYED := $(if $(filter thread,$(SANITIZE)),,$(FUZZ_REPLAYS))
checkable: build $(CHECKED) $(REPLAYED)
# The simulations of the write path run a quarter of their seeds, unless ALL_SEEDS is set.
# The long programs start first, so that none runs alone at the end.
LONG_TESTS := $(addprefix $(B)/,cache-node/write/% metadata/% common/source/s3/% common/manifest/%)
check:
	@$(MAKE) $(PARALLEL) checkable
	@$(if $(ALL_SEEDS),,LARDER_FEW_SEEDS=1) sh mk/run-tests.sh $(B) $(filter $(LONG_TESTS),$(CHECKED)) $(filter-out $(LONG_TESTS),$(CHECKED)) -- $(REPLAYED)

sim-quick: $(SIM_PROGRAM)
	@sh mk/sim.sh $(SIM_PROGRAM) 10 $(or $(SEED),1) mixed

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
LONG_JOBS ?= 4
e2e-quick: build $(B)/common/source/write/write_test
	@$(E2E) -n $(E2E_JOBS) --dist worksteal -m 'not (slow or cluster or heavy or long)' $(ARGS)
# Any end-to-end tests, chosen by ARGS.
e2e: build $(LIVE_TOOLS) $(IMAGES)
	@$(E2E) $(or $(ARGS),-m 'not heavy')

tidy: $(PB_HEADERS)
	@python3 mk/tidy_test.py 2>$(B)/tidy_test.log || { cat $(B)/tidy_test.log; exit 1; }
	@CC=$(CC) python3 mk/tidy.py --build $(B) $(TIDY_OPTIONS)
SINCE ?= origin/main
tidy-changed: $(PB_HEADERS)
	@CC=$(CC) python3 mk/tidy.py --build $(B) $(or $(FILES),--since $(SINCE))
