# Runs examples/ with real engines. Each test installs its engine on first use, about 15 GB in all.
TEST_ALL += test-engines
.PHONY: test-engines
test-engines: build
	@sh mk/deps.sh maven default-jre-headless
	@sh mk/venv.sh $(B) engines examples/engines/requirements.txt
	@sh mk/e2e.sh $(B) -m heavy e2e/engines $(ARGS)
