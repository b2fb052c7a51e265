#!/bin/sh
# debian-root.sh PACKAGES COMMAND... - runs COMMAND in this directory, inside a Debian 12 that has PACKAGES.
# The root is set up once in DEBIAN_ROOT, from DEBIAN_MIRROR. It is safe to delete: its mounts exist only for COMMAND.
set -eu
umask 022
root=${DEBIAN_ROOT:-/var/cache/larder-build/bookworm}
mirror=${DEBIAN_MIRROR:-http://deb.debian.org/debian}
PATH=$PATH:/usr/sbin:/sbin

die() {
	echo "larder: $*" >&2
	exit 1
}

find_debootstrap() {
	if command -v apt-get >/dev/null; then
		sh mk/deps.sh debootstrap debian-archive-keyring
	elif ! command -v debootstrap >/dev/null && command -v dnf >/dev/null; then
		dnf -q -y install debootstrap debian-keyring
	fi
	command -v debootstrap >/dev/null
}

create() {
	[ ! -e "$root" ] || die "$root exists, but is not a Debian root; remove it, or set DEBIAN_ROOT"
	new=$(mktemp -d "$root.XXXXXX")
	trap 'rm -rf --one-file-system "$new"' EXIT
	echo "larder: setting up $root, once"
	if find_debootstrap; then
		unshare --mount debootstrap --force-check-gpg --variant=minbase bookworm "$new" "$mirror" >"$root.log" 2>&1 ||
			die "debootstrap failed; see $root.log"
		echo "deb ${mirror%/}-security bookworm-security main" >>"$new/etc/apt/sources.list"
	else
		engine=$(command -v podman || command -v docker) || die "install debootstrap (from EPEL), podman or docker, and try again"
		container=$("$engine" create docker.io/library/debian:12)
		"$engine" export "$container" | tar -x -C "$new"
		"$engine" rm "$container" >/dev/null
	fi
	printf '#!/bin/sh\nexit 101\n' >"$new/usr/sbin/policy-rc.d" # packages start no service
	chmod 755 "$new" "$new/usr/sbin/policy-rc.d"
	mv "$new" "$root"
	trap - EXIT
}

# The host's resolver, proxy and private CAs.
copy_settings() {
	mkdir -p "$root/usr/local/share/ca-certificates"
	for file in /etc/resolv.conf /etc/hosts /etc/pip.conf; do
		[ ! -f "$file" ] || cp -L --remove-destination "$file" "$root$file"
	done
	for file in /usr/local/share/ca-certificates/* /etc/pki/ca-trust/source/anchors/*; do
		[ ! -f "$file" ] || cp -L "$file" "$root/usr/local/share/ca-certificates/$(basename "$file" .crt).crt"
	done
	apt-config dump 2>/dev/null | grep -E '^Acquire::(https?::|Check-|Retries)' >"$root/etc/apt/apt.conf.d/90larder" || true
}

with_settings() { # [NAME=VALUE...] COMMAND...
	for name in CI WERROR TERM DEBIAN_ROOT DEBIAN_MIRROR http_proxy https_proxy no_proxy; do
		! value=$(printenv "$name") || set -- "$name=$value" "$@"
	done
	exec ${as_root:+"$as_root"} env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 "$@"
}

as_root=
if [ "$1" = --inside ]; then
	sources=$PWD packages=$2
	shift 2
	mount --bind "$root" "$root"
	for directory in /dev /sys /proc "$sources"; do
		mkdir -p "$root$directory"
		mount --rbind "$directory" "$root$directory"
	done
	# In a chroot the kernel refuses new user namespaces, which a test needs.
	mkdir -p "$root/.host"
	cd "$root"
	pivot_root . .host
	hash -r
	umount -l /.host
	cd "$sources"
	# shellcheck disable=SC2086 # a list of words
	sh mk/deps.sh $packages
	with_settings SUDO_UID="$(stat -c %u .)" "$@" # git then trusts the owner's repository
fi
if [ "$(id -u)" != 0 ]; then
	as_root=$(command -v sudo) || die "a Debian root needs root or sudo; without them, use the archive of a release"
	with_settings B="${B:-build}" sh "$0" "$@"
fi
mkdir -p "$(dirname "$root")"
[ -e "$root/etc/debian_version" ] || create
copy_settings
status=0
unshare --mount sh "$0" --inside "$@" || status=$?
[ ! -d "${B:-build}" ] || chown -R --from=0 --reference=. "${B:-build}"
exit "$status"
