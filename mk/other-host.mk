# On a host that cannot build Larder, every target runs in a Debian root. `make`, `make run` and `make install` build the
# self-contained installation there, and use it on the host.
IN_DEBIAN = sh mk/debian-root.sh '$(BUILD_PACKAGES) $(CLANG) $(RUN_PACKAGES) git' make $(PARALLEL) $(filter -j%,$(MAKEFLAGS)) $(MAKEOVERRIDES)
FORWARDED := $(filter-out build run install uninstall,$(MAKECMDGOALS))
.PHONY: explain build run install uninstall $(FORWARDED)
.NOTPARALLEL:

explain:
	@echo 'larder: $(HOST_PROBLEM); building in a Debian 12 root instead'
$(FORWARDED): explain
	@$(IN_DEBIAN) $@
build: explain
	@$(IN_DEBIAN) portable
	@echo 'larder: the program for this host is $(B)/portable/bin/larder'
run: build
	@! command -v apt-get >/dev/null || sh mk/deps.sh $(RUN_PACKAGES)
	@B=$(B)/portable exec setpriv --pdeathsig TERM bash e2e/run/run.sh
# Files are replaced, not overwritten, because running daemons have them mapped.
install: build
	umask 022 && mkdir -p $(DESTDIR)$(PREFIX) && cp -RP --remove-destination $(addprefix $(B)/portable/,bin lib libexec share) $(DESTDIR)$(PREFIX)/
uninstall:
	@$(MAKE) --no-print-directory uninstall NATIVE=1
	rm -rf $(addprefix $(DESTDIR)$(PREFIX)/lib/larder/,programs loaders *.so*)
	-rmdir $(DESTDIR)$(PREFIX)/lib/larder
