# Other architectures, and publishing: docs/guides/kubernetes-install.md, docs/testing.md.
.PHONY: images-arm64 check-emulated push arm64-tools

HOST_ARCH := $(if $(filter aarch64,$(shell uname -m)),arm64,amd64)
ARM64_ROOT := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/larder/sysroot-arm64
ARM64_MAKE = SYSROOT=$(ARM64_ROOT) PKG_CONFIG_SYSROOT_DIR=$(ARM64_ROOT) \
	PKG_CONFIG_LIBDIR=$(ARM64_ROOT)/usr/lib/aarch64-linux-gnu/pkgconfig:$(ARM64_ROOT)/usr/share/pkgconfig \
	$(MAKE) $(PARALLEL) B=$(B)/arm64 CC='$(CLANG) --target=aarch64-linux-gnu'
ifneq ($(SYSROOT),)
BASE_CFLAGS += --sysroot=$(SYSROOT)
# The start files and libgcc are those of the cross compiler, which clang would seek only in the sysroot.
BASE_LDFLAGS += --gcc-toolchain=/usr
endif

arm64-tools:
	@sh mk/deps.sh $(BUILD_PACKAGES) $(CLANG) gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
	@sh mk/sysroot.sh $(ARM64_ROOT) arm64 $(filter %-dev,$(BUILD_PACKAGES)) libcmocka-dev
images-arm64: arm64-tools
	+@$(ARM64_MAKE) images

# qemu-user has no io_uring, seccomp or file system shutdown, and cannot exec another arm64 program, so tests of servers are left out.
# So are the last two here, which take many minutes under emulation.
NOT_EMULATED := $(THREADED) bench/% cli/host/% cli/up/% csi-driver/keeper_test metadata/sim/% metadata/wal/files_test \
	common/manifest/manifest_test metadata/state/replica_test
# Of the operator's cluster tests, only that of retention starts a server.
EMULATED := $(filter-out $(NOT_EMULATED:%=$(B)/%),$(TESTS)) \
	$(filter-out %/retention_test,$(filter $(B)/operator-shim/cluster/%,$(TESTS)))
check-emulated: $(EMULATED) $(FUZZ_REPLAYS)
	@QEMU_LD_PREFIX=$(SYSROOT) TEST_SECONDS=1800 EMULATOR=qemu-aarch64 sh mk/run-tests.sh $(B) $(EMULATED) -- $(FUZZ_REPLAYS)

# An amd64 machine also cross-compiles for arm64.
ARCHES ?= $(sort $(HOST_ARCH) arm64)
CROSS_ARCHES := $(filter-out $(HOST_ARCH),$(ARCHES))
IMAGE_TARGETS := $(if $(filter $(HOST_ARCH),$(ARCHES)),images) $(CROSS_ARCHES:%=images-%)
IMAGE_DIRS := $(if $(filter $(HOST_ARCH),$(ARCHES)),$(B)/images) $(CROSS_ARCHES:%=$(B)/%/images)
push: $(if $(REGISTRY),$(IMAGE_TARGETS))
	$(if $(REGISTRY),,$(error usage: make push REGISTRY=HOST/PATH [TAG=$(VERSION)] [ARCHES="$(ARCHES)"] [PLAIN_HTTP=1]))
	@sh mk/deps.sh skopeo
	@python3 -B images/push.py $(if $(PLAIN_HTTP),--plain-http) --tag '$(or $(TAG),$(VERSION))' '$(REGISTRY)' $(IMAGE_DIRS)
