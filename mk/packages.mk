# What a Debian machine needs: to build and run, and what only the tests want.
# Larder is C23, and needs GCC 16. Where gcc is older, as in Debian 12 and 13, Debian's clang 22 compiles it instead.
CLANG := clang-22
COMPILER := $(shell [ "$$(gcc -dumpversion 2>/dev/null | cut -d. -f1)" -ge 16 ] 2>/dev/null && echo gcc || echo $(CLANG))
BUILD_PACKAGES := $(sort gcc $(COMPILER)) make pkg-config libgrpc-dev libprotobuf-c-dev protobuf-c-compiler libfuse3-dev \
	libcjson-dev libyaml-dev libssl-dev libcurl4-openssl-dev libexpat1-dev zlib1g-dev libmicrohttpd-dev liburing-dev ca-certificates \
	libnghttp2-dev libkrb5-dev libgnutls28-dev libunistring-dev libldap-dev librocksdb-dev libfabric-dev
RUN_PACKAGES := python3 python3-venv iproute2 fuse3
TEST_PACKAGES := libcmocka-dev fio curl git e2fsprogs xfsprogs nginx-light openssl rsync iproute2 nftables libfaketime \
	libltdl7 libwrap0 util-linux-extra mold xz-utils
# Lint, and the long suites.
DEVELOPER_PACKAGES := ccache $(CLANG) clang-tidy-22 clang-format-22 cppcheck shellcheck codespell universal-ctags libclang-rt-22-dev \
	debootstrap python3-pytest python3-boto3 buildah
# What a test needs to open the console in a browser.
BROWSER_PACKAGES := chromium chromium-driver fonts-inter
# Only the benchmarks: a peer to stand beside.
BENCH_PACKAGES := wrk iproute2 curl openssl fuse3 util-linux-extra
# Only the suite `stores`.
STORE_PACKAGES := radosgw ceph-mon ceph-osd ceph-mds ceph-fuse glusterfs-server glusterfs-client krb5-kdc krb5-admin-server maven libacl1-dev \
	samba samba-ad-provision samba-dsdb-modules samba-vfs-modules \
	$(if $(shell command -v npm),,npm)
