# Runs examples/ with real engines. Each test installs its engine on first use, about 15 GB in all.
TEST_ALL += test-engines
.PHONY: test-engines
test-engines: build
	@sh mk/deps.sh maven default-jre-headless
	@sh mk/venv.sh $(B) engines examples/engines/requirements.txt
	@sh mk/e2e.sh $(B) -m heavy e2e/engines $(ARGS)

# A public S3 suite against the gateway. e2e/s3suite/expected-failures.txt lists what may fail, and why.
TEST_ALL += test-s3-suite
.PHONY: test-s3-suite
test-s3-suite: build
	@sh mk/e2e.sh $(B) -s -m heavy e2e/s3suite $(ARGS)
