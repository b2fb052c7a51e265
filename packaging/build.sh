#!/bin/sh
# build.sh BUILD VERSION - makes BUILD/dist from the files that `make dist` installed into BUILD/package/root.
set -eu
umask 022
build=$(realpath "$1") version=$2
work=$build/package root=$build/package/root dist=$build/dist
maintainer=${MAINTAINER:-Larder maintainers <root@localhost>}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y Makefile)}
export SOURCE_DATE_EPOCH

archive() {
	tar --create --gzip --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=go=rX "$@"
}

rm -rf "$dist"
mkdir -p "$dist" "$work/debian" "$root/etc/larder"

install -D -t "$root/DEBIAN" packaging/debian/postinst packaging/debian/prerm
install -D -t "$root/usr/sbin" packaging/mount.larder
install -D -m 644 -t "$root/usr/lib/systemd/system" packaging/systemd/*
install -D -m 644 -t "$root/usr/share/man/man8" docs/man/mount.larder.8
ln -s mount.larder "$root/usr/sbin/umount.fuse.larder"
ln -s ../libexec/larder/larder-master "$root/usr/bin/larder-master"
mv "$root/usr/share/doc/larder/LICENSE" "$root/usr/share/doc/larder/copyright"
cp -R examples "$root/usr/share/doc/larder/"
gzip -9n "$root"/usr/share/man/*/*
chmod -R go=rX "$root"
cp packaging/debian/control "$work/debian/"
printf 'larder (%s) unstable; urgency=medium\n\n  * Release.\n\n -- %s  %s\n' "$version" "$maintainer" \
	"$(date -uR -d "@$SOURCE_DATE_EPOCH")" >"$work/debian/changelog"
(
	cd "$work"
	set -- root/usr/bin/larder root/usr/bin/kubectl-larder root/usr/libexec/larder/*
	strip --strip-debug "$@"
	dpkg-shlibdeps "$@"
	dpkg-gencontrol -Proot -Vmaintainer="$maintainer"
	cd root
	find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums
)
dpkg-deb --root-owner-group --build "$root" "$dist" >/dev/null

archive --file "$dist/larder-$version.tgz" --directory charts larder

# In an unpacked source archive, the sources are everything but the build directory.
sources=$work/larder-$version
mkdir "$sources"
if [ -e .git ]; then
	git ls-files -z
else
	find . -samefile "$build" -prune -o ! -type d -printf '%P\0' | sort -z
fi | xargs -0 cp --parents --no-dereference --preserve=mode --target-directory "$sources"
# Programs that are built from the archive print its commit, as they do after `git archive`.
[ ! -e .git ] || sed -i "s/[$]Format:%H[$]/$(git rev-parse HEAD)/" "$sources/mk/commit.sh"
archive --file "$dist/larder-$version-source.tar.gz" --directory "$work" "larder-$version"

cd "$dist"
sha256sum larder* >SHA256SUMS
printf '%s\n' "$dist"/*
