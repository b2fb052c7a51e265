# How things are made. What there is to make stands in parts.mk.
PROBE_NOTES ?= 1
$(B)/config.mk: mk/probe.sh Makefile
	@mkdir -p $(@D)
	$(Q)sh mk/probe.sh '$(CC)' $@ $(if $(PROBE_NOTES),,>/dev/null)

# Objects: headers are tracked by the compiler; a change of flags rebuilds by $(B)/flags.
FLAGS_NOW = $(CC) $(CPPFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS) $(BASE_LDFLAGS)
$(B)/flags: FORCE
	@mkdir -p $(@D)
	@echo '$(subst ','\'',$(FLAGS_NOW))' | cmp -s - $@ || echo '$(subst ','\'',$(FLAGS_NOW))' >$@
FORCE:

# Optimizing a test's own code fully takes longer than it saves.
$(B)/%_test.o: %_test.c $(B)/flags | $(PB_HEADERS)
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS:-O2=-O1) $(BASE_CFLAGS) $(TEST_WARNINGS) -MD -MP -c -o $@ $<

$(B)/%.o: %.c $(B)/flags | $(PB_HEADERS)
	@mkdir -p $(@D)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS) $(PKG_CFLAGS) $(CFLAGS) $(BASE_CFLAGS) $(WARNINGS) -MD -MP -c -o $@ $<

# On Debian 13 protoc-c warns that it is deprecated. It works, and protoc would be one more package.
$(B)/gen/%.pb-c.c $(B)/gen/%.pb-c.h: %.proto
	@mkdir -p $(B)/gen
	$(call say,PROTO,$<)
	$(Q)said=$$(protoc-c -I. --c_out=$(B)/gen $< 2>&1); status=$$?; printf '%s' "$$said" | grep -v 'protoc-c. is deprecated' >&2; exit $$status

# Generated code is not ours to warn about.
$(B)/gen/%.pb-c.o: $(B)/gen/%.pb-c.c $(B)/flags | $(PB_HEADERS)
	$(call say,CC,$<)
	$(Q)$(CC) $(CPPFLAGS) $(CFLAGS) $(BASE_CFLAGS) -w -MD -MP -c -o $@ $<

# The commit is the only input that changes with every commit, so it has an object of its own.
$(B)/gen/commit.c: FORCE
	@mkdir -p $(@D)
	@sh mk/commit.sh $@
$(B)/gen/commit.o: $(B)/gen/commit.c $(B)/flags
	$(Q)$(CC) $(CFLAGS) $(BASE_CFLAGS) -c -o $@ $<

%.a:
	$(call say,AR,$@)
	@rm -f $@
	$(Q)ar rcs $@ $(filter %.o,$^)

-include $(shell [ -d $(B) ] && find $(B) -name '*.d' -type f 2>/dev/null)
