# What there is to make. A file lands in a part by its folder; *_test.c and *_fuzz.c make programs of their own.
PROTOS := $(wildcard api/*/*/*.proto)
PB_HEADERS := $(PROTOS:%.proto=$(B)/gen/%.pb-c.h)
PB_OBJS := $(PROTOS:%.proto=$(B)/gen/%.pb-c.o)
.SECONDARY: $(PROTOS:%.proto=$(B)/gen/%.pb-c.c) $(PB_HEADERS)

sources = $(filter-out %_test.c %_fuzz.c %main.c,$(foreach d,$(1),$(wildcard $(d)/*.c)))
objects = $(patsubst %.c,$(B)/%.o,$(1))

COMMON_OBJS := $(call objects,$(call sources,common common/* common/*/*)) $(PB_OBJS)
NODE_OBJS := $(call objects,$(call sources,cache-node cache-node/* cache-node/*/*))
CSI_OBJS := $(call objects,$(call sources,csi-driver csi-driver/*))
OPERATOR_OBJS := $(call objects,$(call sources,operator-shim operator-shim/*))
CLI_OBJS := $(call objects,$(call sources,cli cli/*))
METADATA_OBJS := $(call objects,$(call sources,metadata/*))
BENCH_OBJS := $(call objects,$(call sources,bench/*))

$(B)/common.a: $(COMMON_OBJS)
$(B)/cache-node.a: $(NODE_OBJS) $(B)/csi-driver/mounter_client.o
$(B)/csi-driver.a: $(CSI_OBJS)
$(B)/operator-shim.a: $(OPERATOR_OBJS)
$(B)/cli.a: $(CLI_OBJS)
$(B)/metadata.a: $(METADATA_OBJS)
$(B)/bench.a: $(BENCH_OBJS)

# gRPC's own pkg-config file names some 60 libraries that shared linking does not need.
PKGS := liburing libcurl libcjson fuse3 openssl zlib yaml-0.1 expat libprotobuf-c libmicrohttpd libnghttp2 gnutls ldap lber
# Headers of others are not ours to warn about (those of libfuse 3.17 fail -Wpedantic).
PKG_CFLAGS := $(patsubst -I%,-isystem %,$(call pkg,cflags,$(PKGS)))
# With --as-needed, only programs that call RocksDB (larder-master) load it.
LIBS = -Wl,--as-needed $(call pkg,libs,$(PKGS)) -lgrpc -lgpr -lgssapi_krb5 -lkrb5 -lrocksdb -lunistring

LIBEXEC := $(B)/libexec/larder
PROGRAMS := $(B)/bin/larder $(B)/bin/kubectl-larder $(B)/bin/kubectl_complete-larder \
	$(LIBEXEC)/larder-node $(LIBEXEC)/larder-operator $(LIBEXEC)/larder-mounter \
	$(LIBEXEC)/larder-keeper $(LIBEXEC)/larder-master $(LIBEXEC)/larder-csi
BENCH_PROGRAMS := $(addprefix $(B)/bench/larder-,origin relay reader ranges files names load namespace)

# Under any umask: the daemons run as another user.
open_to_all = @chmod a+rx $@ $(@D)
define link
	@mkdir -p $(@D)
	$(call say,LINK,$@)
	$(Q)$(CC) $(CFLAGS) $(BASE_CFLAGS) $(BASE_LDFLAGS) $(LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(LIBS) $(1)
	$(open_to_all)
endef

$(filter-out %/kubectl_complete-larder,$(PROGRAMS)): $(B)/gen/commit.o
$(B)/bin/larder: $(B)/cli/main.o $(B)/cli.a $(B)/common.a
	$(call link)
$(B)/bin/kubectl-larder: $(B)/cli/kubectl/main.o $(B)/cli.a $(B)/common.a
	$(call link)
# By this name kubectl asks it how a word may go on.
$(B)/bin/kubectl_complete-larder: | $(B)/bin/kubectl-larder
	$(Q)ln -sf kubectl-larder $@
$(LIBEXEC)/larder-node: $(B)/cache-node/main.o $(B)/cache-node.a $(B)/common.a
	$(call link)
$(LIBEXEC)/larder-operator: $(B)/operator-shim/main.o $(B)/operator-shim.a $(B)/common.a
	$(call link)
$(LIBEXEC)/larder-csi: $(B)/csi-driver/main.o $(B)/csi-driver.a $(B)/common.a
	$(call link)
$(LIBEXEC)/larder-master: $(B)/metadata/main.o $(B)/metadata.a $(B)/common.a
	$(call link)
$(BENCH_PROGRAMS): $(B)/bench/larder-%: $(B)/bench/%/main.o $(B)/bench.a $(B)/common.a
	$(call link,-lm)
SIM_PROGRAM := $(B)/metadata/larder-sim
$(SIM_PROGRAM): $(B)/metadata/sim/main.o $(B)/metadata.a $(B)/common.a
	$(call link)
# The one privileged program, and the one that must not die, are static and know only libc (and so have no sanitizer).
$(LIBEXEC)/larder-mounter: $(B)/csi-driver/mounter/main.o
$(LIBEXEC)/larder-keeper: $(B)/csi-driver/keeper_main.o
LAUNCHER := $(B)/cli/launcher/larder-launcher
$(LAUNCHER): $(B)/cli/launcher/main.o
$(LIBEXEC)/larder-mounter $(LIBEXEC)/larder-keeper $(LAUNCHER): $(B)/csi-driver.a $(B)/common.a
	@mkdir -p $(@D)
	$(call say,LINK,$@)
	$(Q)$(CC) $(CFLAGS) $(BASE_CFLAGS) $(filter-out -pie,$(BASE_LDFLAGS)) $(if $(SANITIZE),,-static-pie) -o $@ $(filter %.o,$^) $(filter %.a,$^)
	$(open_to_all)

# Tests: FOO_test.c links the archive of its part, then common.
TEST_SRCS := $(wildcard common/*/*/*_test.c cache-node/*/*/*_test.c \
	common/*_test.c common/*/*_test.c cache-node/*_test.c cache-node/*/*_test.c \
	csi-driver/*_test.c csi-driver/*/*_test.c operator-shim/*_test.c operator-shim/*/*_test.c cli/*_test.c \
	cli/*/*_test.c bench/*/*_test.c metadata/*/*_test.c)
TESTS := $(TEST_SRCS:%.c=$(B)/%)
part_of = $(B)/$(firstword $(subst /, ,$(patsubst $(B)/%,%,$(1)))).a
# mold links the many test programs three times as fast as GNU ld. The shipped programs keep the default linker.
TEST_LINKER := $(and $(if $(SYSROOT),,1),$(shell command -v ld.mold),-fuse-ld=mold -Xlinker --no-threads)
.SECONDEXPANSION:
$(TESTS): $(B)/%: $(B)/%.o $$(call part_of,$$@) $(B)/common.a
	$(call link,$(TEST_LINKER) $(WRAPS) -lcmocka -lm)
$(B)/metadata/store/store_test: private WRAPS := -Xlinker --wrap=rocksdb_cache_create_lru -Xlinker --wrap=rocksdb_get
# The simulation of the write path replaces each call that its headers name in a WRAP().
wraps_without = $(shell sed -n 's/^WRAP(\(.*\));$$/\1/p' $(filter-out %/$(1),$(wildcard cache-node/write/test_*.h)))
WRITE_SIM_WRAPS := $(call wraps_without,test_network.h)
FLEET_SIM_WRAPS := $(call wraps_without,test_pair.h)
VOLUME_SIMS := $(patsubst %,$(B)/cache-node/write/%_test,simulation progress delegation adoption removals puts outcomes rollback rewrites kills locks previous jobs histories failover fleet scale eviction disk_faults databases)
$(VOLUME_SIMS): private WRAPS := $(WRITE_SIM_WRAPS:%=-Xlinker --wrap=%)
DISK_SIM_WRAPS := $(WRITE_SIM_WRAPS) $(shell sed -n 's/^WRAP_DISK(\(.*\));$$/\1/p' cache-node/write/test_disk.h cache-node/write/disk_faults_test.c)
$(B)/cache-node/write/disk_faults_test: private WRAPS := $(DISK_SIM_WRAPS:%=-Xlinker --wrap=%)
$(B)/cache-node/write/fleet_test: private WRAPS := $(FLEET_SIM_WRAPS:%=-Xlinker --wrap=%)
$(B)/cache-node/write/eviction_test: private WRAPS := $(patsubst %,-Xlinker --wrap=%,$(FLEET_SIM_WRAPS) room_wait_next file_commit)
$(B)/cache-node/write/scale_test: private WRAPS := $(patsubst %,-Xlinker --wrap=%,$(FLEET_SIM_WRAPS) kv_get kv_next_within blob_is_present)
$(B)/cache-node/datasets/wall_clock_test $(B)/cache-node/fuse/writable/kernel_cache_test: private WRAPS := -Xlinker --wrap=clock_gettime
FUSE_SIM_WRAPS := $(shell sed -n 's/^WRAP(\(.*\));$$/\1/p' cache-node/fuse/writable/test_*.h)
$(B)/cache-node/fuse/writable/requests_test: private WRAPS := $(patsubst %,-Xlinker --wrap=%,$(WRITE_SIM_WRAPS) $(FUSE_SIM_WRAPS))
FIBER_WRAPS := $(shell sed -n 's/^WRAP(\(.*\));$$/\1/p' cache-node/write/test_fibers.h)
$(B)/common/base/task_test: private WRAPS := $(FIBER_WRAPS:%=-Xlinker --wrap=%)
ifeq ($(SANITIZE),thread)
$(B)/common/base/task_test.o: private BASE_CFLAGS += -fno-sanitize=thread -DFIBERS_WITH_TSAN
$(VOLUME_SIMS:=.o) $(B)/cache-node/fuse/writable/requests_test.o: private BASE_CFLAGS += -fno-sanitize=thread -DFIBERS_WITH_TSAN
endif

# Tests that kill processes have files with failpoints (common/base/failpoint.h) in the place of those in the archives.
FAILPOINT_OBJS := $(patsubst %.c,$(B)/failpoints/%.o,$(shell grep -l '^[[:blank:]]*FAILPOINT' metadata/node/*.c))
$(FAILPOINT_OBJS): $(B)/failpoints/%.o: %.c $(B)/flags | $(PB_HEADERS)
	@mkdir -p $(@D)
	$(call say,CC,$< (failpoints))
	$(Q)$(CC) $(CPPFLAGS) -DLARDER_FAILPOINTS $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS) -MD -MP -c -o $@ $<
$(B)/metadata/node/kill_test: $(FAILPOINT_OBJS)

# What the live proofs of the masters need (e2e/support/live.py): our checker of histories, a disk with faults, a master that answers
# reads when it has stepped down, one that lacks the newest format of entries, one with failpoints, and one with the clock seam.
LIVE := $(B)/live
LIVE_TOOLS := $(addprefix $(LIVE)/,larder-judge disk_faults.so master-stale master-previous master-failing master-clocks)
FORMAT_NOW := $(shell sed -n 's/^.define STATE_FORMAT \([0-9]*\)u.*/\1/p' metadata/state/state.h)
STALE_OBJS := $(LIVE)/stale/metadata/raft/reads.o
PREVIOUS_OBJS := $(patsubst %.c,$(LIVE)/previous/%.o,$(shell grep -lw STATE_FORMAT $(call sources,metadata/*)))
$(STALE_OBJS): OTHERWISE := -DLARDER_MUTANT=MUTANT_READ_AFTER_STEP_DOWN
$(PREVIOUS_OBJS): OTHERWISE := '-DSTATE_FORMAT=($(FORMAT_NOW)u - 1)'
$(STALE_OBJS): $(LIVE)/stale/%.o: %.c
$(PREVIOUS_OBJS): $(LIVE)/previous/%.o: %.c
$(STALE_OBJS) $(PREVIOUS_OBJS): $(B)/flags | $(PB_HEADERS)
	@mkdir -p $(@D)
	$(call say,CC,$@)
	$(Q)$(CC) $(CPPFLAGS) $(OTHERWISE) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS) -MD -MP -c -o $@ $(filter %.c,$^)
$(LIVE)/larder-judge: $(B)/metadata/judge/main.o
$(LIVE)/master-stale: $(B)/metadata/main.o $(STALE_OBJS)
$(LIVE)/master-previous: $(B)/metadata/main.o $(PREVIOUS_OBJS)
$(LIVE)/master-failing: $(B)/metadata/main.o $(B)/e2e/support/failpoints.o $(FAILPOINT_OBJS)
$(LIVE)/master-clocks: $(B)/metadata/main.o $(B)/e2e/support/clock_seam.o
$(LIVE)/master-clocks: WRAPS := -Wl,--wrap=clock_gettime,--wrap=pthread_cond_timedwait
$(filter-out %.so,$(LIVE_TOOLS)): $(B)/metadata.a $(B)/common.a
	$(call link,$(WRAPS))
$(LIVE)/disk_faults.so: e2e/support/disk_faults.c $(B)/flags
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS) $(CFLAGS) $(WARNINGS) -fPIC -shared -o $@ $<

# Fuzz targets: under libFuzzer by `make fuzz`, and as replay programs over their corpora in the tests.
FUZZ_SRCS := $(wildcard common/*/*/*_fuzz.c cache-node/*/*/*_fuzz.c cli/*/*_fuzz.c cli/*_fuzz.c \
	common/*/*_fuzz.c cache-node/*/*_fuzz.c csi-driver/*/*_fuzz.c metadata/*/*_fuzz.c operator-shim/*/*_fuzz.c \
	operator-shim/*_fuzz.c)
FUZZ_REPLAYS := $(FUZZ_SRCS:%.c=$(B)/%)
$(FUZZ_REPLAYS): $(B)/%: $(B)/%.o $(if $(FUZZER),,$(B)/mk/fuzz_main.o) $$(call part_of,$$@) $(B)/common.a
	$(call link,$(TEST_LINKER))
# The S3 source is tested against our own origin, which the test starts.
$(B)/common/source/write/write_test \
$(B)/common/source/s3/s3_test $(B)/common/source/s3/s3_listing_test $(B)/common/source/s3/shards_test $(B)/bench/files/objects_test: | $(B)/bench/larder-origin
# Tests of the node's parts start the mounter, which opens the roots of their file sources, and a master.
$(filter $(addprefix $(B)/cache-node/,datasets/% job/% cluster/% worker/%),$(TESTS)): \
	| $(LIBEXEC)/larder-mounter $(LIBEXEC)/larder-master
$(B)/cache-node/catalog/catalog_test $(B)/cache-node/peer/chunk_server_test $(B)/operator-shim/teller_test: | $(LIBEXEC)/larder-master
