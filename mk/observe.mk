# The console's files are embedded by the assembler, so the compiler does not track them.
$(B)/cli/console/server.o: $(wildcard cli/console/web/*)

# What a test needs to open the console in a browser.
BROWSER_PACKAGES := chromium chromium-driver fonts-inter

# The console in Chromium, traces in Jaeger, and logs in OpenSearch. Screenshots go to $(B)/screenshots.
TEST_ALL += test-observe
.PHONY: test-observe
test-observe: build
	@sh mk/deps.sh $(BROWSER_PACKAGES) rsyslog rsyslog-elasticsearch
	@sh mk/e2e.sh $(B) -m heavy e2e/observe $(ARGS)

# The same in Kubernetes, with the support bundle, and the dashboard against Prometheus.
.PHONY: cluster-observe
cluster-observe: build $(IMAGES)
	@sh mk/deps.sh $(BROWSER_PACKAGES)
	@sh mk/e2e.sh $(B) e2e/k8s/test_observe_cluster.py e2e/k8s/test_console_in_cluster.py $(ARGS)
