# Release files, and their tests in bare Debian containers.
TEST_ALL += test-dist
.PHONY: dist test-dist
dist:
	@sh mk/deps.sh $(BUILD_PACKAGES) dpkg-dev
	@rm -rf $(B)/package
	@$(MAKE) $(PARALLEL) -s install PREFIX=/usr DESTDIR=$(B)/package/root
	@sh packaging/build.sh $(B) $(VERSION)
test-dist: dist
	@sh mk/deps.sh debootstrap systemd-container iproute2
	@sh mk/e2e.sh $(B) -m heavy e2e/packaging $(ARGS)
