# Release files.
.PHONY: portable packages dist dist-arm64
DIST := $(B)/dist

# An installation that brings its libraries. Only `make run` and the tests use its bench/.
portable: $(PROGRAMS) $(LAUNCHER) $(B)/bench/larder-origin
	@rm -rf $(B)/portable
	@$(MAKE) --no-print-directory -s install PREFIX= DESTDIR=$(B)/portable
	@install -D -t $(B)/portable/bench $(B)/bench/larder-origin
	@python3 -B images/bundle.py $(B) $(B)/portable
packages: portable
	@sh packaging/build.sh $(B) $(VERSION) $(if $(SYSROOT),arm64,$(HOST_ARCH)) $(DIST)
dist:
	@sh mk/deps.sh $(BUILD_PACKAGES) python3 rpm
	@rm -rf $(B)/dist
	@if command -v mvn >/dev/null && command -v javac >/dev/null && $(MAKE) -s hadoop; then install -D -m 644 -t $(DIST) $(HADOOP_JAR); \
	else echo 'larder: the Hadoop connector is left out; it needs JDK 25, Maven 3.10 and access to Maven Central' >&2; fi
	@$(MAKE) $(PARALLEL) -s packages
# Cross-compiles, and adds to the files of `make dist`.
dist-arm64: arm64-tools
	@sh mk/deps.sh python3 rpm
	+@$(ARM64_MAKE) -s packages DIST=$(DIST)
