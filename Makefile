# Larder. `make help` lists the targets. Everything is built below $(B); V=1 shows the commands.
B ?= build
PREFIX ?= /usr/local
DESTDIR ?=
SANITIZE ?=
COVERAGE ?=
V ?=
VERSION := $(shell sed -n 's/^.define LARDER_VERSION "\(.*\)"$$/\1/p' common/base/version.h)

.DEFAULT_GOAL := build
.SUFFIXES:
.DELETE_ON_ERROR:
Q := $(if $(V),,@)
say = $(if $(V)$(QUIET),,@printf '  %-7s %s\n' '$(1)' '$(2)')
# Options for a sub-make that uses all CPUs, unless the caller gave -j.
PARALLEL = --no-print-directory $(if $(filter -j%,$(MAKEFLAGS)),,-j$(shell nproc))

# Compile through ccache where it is installed. Objects hold no absolute path, so clones share the cache. CCACHE_DISABLE=1 turns it off.
ifneq ($(wildcard /usr/lib/ccache),)
export PATH := /usr/lib/ccache:$(PATH)
export CCACHE_NOHASHDIR := 1
# A miss then costs no extra run of the preprocessor.
export CCACHE_DEPEND := 1
endif

include mk/packages.mk
CC := $(if $(filter default,$(origin CC)),$(COMPILER),$(CC))

# Why this host cannot build Larder itself, if it cannot. NATIVE=1 tries anyway.
HOST_PROBLEM := $(if $(NATIVE),,$(shell sh mk/host-problem.sh $(CC)))
ifneq ($(and $(HOST_PROBLEM),$(filter-out help clean,$(or $(MAKECMDGOALS),build))),)
include mk/other-host.mk
else

# Targets that need no compiler flags must not wait for (or fail in) the probe.
PLAIN := cluster-down help crds deps docs run test fuzz bench bare dist clean uninstall
ifneq ($(filter-out $(PLAIN),$(or $(MAKECMDGOALS),build)),)
-include $(B)/config.mk
endif

CPPFLAGS += -D_GNU_SOURCE -I. -isystem $(B)/gen
# -g1 is enough for backtraces and profiles, and compiles a fifth faster than -g. The machine code is the same.
CFLAGS ?= -O2 -g1
BASE_CFLAGS = -std=c23 -pthread -fPIE -fno-common -ffile-prefix-map=$(CURDIR)=. $(HARDEN_CC)
# Developers export WERROR=1. For everyone else, a new compiler's warning must not stop the build.
WERROR ?= $(filter true,$(CI))
WARNINGS = $(WARN_PROBED) $(if $(filter-out 0,$(WERROR)),-Werror)
# Tests convert freely between the integer types of cmocka; everything else about them is held to the same bar.
TEST_WARNINGS = $(filter-out -Wconversion -Wsign-conversion -Wshorten-64-to-32 -Wcast-qual -Wnull-dereference,$(WARNINGS)) -Wno-unused-parameter
BASE_LDFLAGS = -pthread -pie $(HARDEN_LD)

ifeq ($(SANITIZE),address)
BASE_CFLAGS += -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer -DLARDER_SANITIZE
BASE_LDFLAGS += -fsanitize=address,undefined
else ifeq ($(SANITIZE),thread)
BASE_CFLAGS += -fsanitize=thread -fno-omit-frame-pointer -DLARDER_SANITIZE
BASE_LDFLAGS += -fsanitize=thread
else ifneq ($(SANITIZE),)
$(error SANITIZE is "$(SANITIZE)", not "address" or "thread")
else
CPPFLAGS += -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3
endif
# `make fuzz`: libFuzzer brings main() and the coverage.
FUZZER ?=
ifneq ($(FUZZER),)
BASE_CFLAGS += -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all -DLARDER_SANITIZE
BASE_LDFLAGS += -fsanitize=fuzzer,address,undefined
endif
ifneq ($(COVERAGE),)
BASE_CFLAGS += --coverage
BASE_LDFLAGS += --coverage
endif

pkg = $(shell pkg-config --$(1) $(2) 2>/dev/null)
include mk/parts.mk
include mk/rules.mk
include mk/targets.mk
include mk/tests.mk
include mk/hadoop.mk
include mk/dist.mk
include mk/portable.mk
include mk/suites.mk
endif
