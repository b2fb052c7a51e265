# Release files, and their tests on other distributions and kernels.
TEST_ALL += test-dist test-slurm page-size-test
.PHONY: portable packages dist dist-arm64 test-dist test-slurm page-size-test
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

test-dist: dist
	@sh mk/deps.sh debootstrap systemd-container iproute2
	@sh mk/e2e.sh $(B) e2e/packaging/test_archive.py e2e/packaging/test_package.py $(ARGS)
test-slurm: build
	@sh mk/deps.sh fuse3 iproute2 slurmctld slurmd slurm-client munge
	@sh mk/venv.sh $(B)
	@unshare --net sh -ec 'ip link set lo up; ip address add 10.70.0.1/32 dev lo; sh mk/e2e.sh $(B) e2e/packaging/test_slurm.py $(ARGS)'
page-size-test: build arm64-tools
	+@$(ARM64_MAKE) portable
	@sh mk/deps.sh qemu-system-arm cpio xfsprogs
	@sh mk/e2e.sh $(B) e2e/packaging/test_large_pages.py e2e/cache/test_block_sizes.py $(ARGS)
