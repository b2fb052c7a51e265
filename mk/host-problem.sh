#!/bin/sh
# host-problem.sh COMPILER - prints why Larder cannot be built with this host's packages, or nothing. Changes nothing.
# Every release of Debian and Ubuntu with glibc 2.36 also has gRPC, RocksDB and kernel headers that are new enough.
glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || glibc=
if [ -z "$glibc" ]; then
	echo "this host has no glibc"
elif ! printf 'glibc 2.36\n%s\n' "$glibc" | sort -C -V; then
	echo "this host has $glibc, and Larder needs 2.36, with gRPC 1.51 and RocksDB 7.8"
elif ! command -v apt-get >/dev/null; then
	echo "this host has no apt-get to install the libraries with"
elif ! command -v "$1" >/dev/null && ! grep -qx ID=debian /etc/os-release; then
	echo "this host has neither GCC 16 nor $1"
fi
