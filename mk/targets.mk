.PHONY: help deps build run crds images image-roots cluster-up cluster-down fuzz fuzzers planted bench bare install uninstall clean FORCE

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
.PHONY: build-deps try-images
build-deps:
	@sh mk/deps.sh $(BUILD_PACKAGES) python3
try-images: $(IMAGES) $(SAMPLE_IMAGE)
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

# libFuzzer needs objects of its own, so they are made by clang in a folder of their own.
SECONDS ?= 60
ONLY ?=
FUZZERS := $(if $(ONLY),$(foreach n,$(ONLY),$(filter %/$(n)_fuzz,$(FUZZ_REPLAYS))),$(FUZZ_REPLAYS))
FUZZ_JOBS ?= 1
fuzz:
	@$(MAKE) --no-print-directory fuzzers CC=$(CLANG) B=$(B)/fuzz FUZZER=1
	@sh mk/fuzz.sh $(B)/fuzz $(SECONDS) $(or $(SEED),1) $(FUZZ_JOBS) $(FUZZERS:$(B)/%=$(B)/fuzz/%)
fuzzers: $(FUZZERS)

# The default rows are written to bench/results.csv and docs/benchmarks.md; rows named by ROW only with UPDATE=1.
ROW ?=
ROUNDS ?= 3
bench:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(RUN_PACKAGES) $(BENCH_PACKAGES)
	@$(MAKE) $(PARALLEL) build
	@python3 bench/run.py --build $(B) --rounds $(ROUNDS) $(ROW:%=--row '%') $(if $(filter 1,$(UPDATE)),--update)

# DISTRIBUTIONS and BARE_COMMANDS narrow it; git and make are all the trees get before `make run`.
DISTRIBUTIONS ?= bookworm trixie
bare:
	@sh mk/bare.sh $(DISTRIBUTIONS)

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

# Off-by-ones in decoders that their corpora (PLANTED_SECONDS=0, in a sanitized build) or libFuzzer must find.
PLANTED_SECONDS ?= 0
planted: $(FUZZ_REPLAYS)
	@sh mk/planted.sh $(B) $(PLANTED_SECONDS) $(COMPILE) $(LINK) $(call quoted,$(LIBS))
