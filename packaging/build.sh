#!/bin/sh
# build.sh BUILD VERSION ARCH DIST - adds the archive, the .deb and the RPM of BUILD/portable to DIST, with the chart and the sources.
set -eu
umask 022
build=$(realpath "$1") version=$2 arch=$3 dist=$(realpath -m "$4")
name=larder-$version-linux-$arch
work=$build/package root=$build/package/root
maintainer=${MAINTAINER:-Larder maintainers <root@localhost>}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y Makefile)}
export SOURCE_DATE_EPOCH

archive() {
	tar --create --gzip --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=go=rX "$@"
}

fill_in() { # TEMPLATE
	VERSION=$version ARCH=$arch MAINTAINER=$maintainer SIZE=$(du -sk "$root" | cut -f 1) perl -pe 's/@([A-Z]+)@/$ENV{$1}/g' "$1"
}

rm -rf "$work"
mkdir -p "$dist" "$root/etc/larder"
cp -a "$build/portable" "$work/$name"
rm -r "$work/$name/bench" "$work/$name"/lib/larder/*/larder-origin
cp -R examples python "$work/$name/share/doc/larder/"
find "$work/$name" -name __pycache__ -prune -exec rm -r {} +
ln -s ../libexec/larder/larder-master "$work/$name/bin/larder-master"
archive --file "$dist/$name.tar.gz" --directory "$work" "$name"

mv "$work/$name" "$root/usr"
install -D -t "$root/usr/sbin" packaging/mount.larder
install -D -m 644 -t "$root/usr/lib/systemd/system" packaging/systemd/*
install -D -m 644 -t "$root/usr/share/man/man8" docs/man/mount.larder.8
ln -s mount.larder "$root/usr/sbin/umount.fuse.larder"
mv "$root/usr/share/doc/larder/LICENSE" "$root/usr/share/doc/larder/copyright"
gzip -9n "$root"/usr/share/man/*/*
chmod -R go=rX "$root"

fill_in packaging/larder.spec >"$work/larder.spec"
rpmbuild -bb --quiet --target "$(echo "$arch" | sed 's/amd64/x86_64/; s/arm64/aarch64/')-linux" --define "_topdir $work/rpm" \
	--define "_dbpath $work/rpm/db" --define "_rpmdir $dist" --define "tree $root" "$work/larder.spec"

install -D -t "$root/DEBIAN" packaging/debian/postinst packaging/debian/prerm
fill_in packaging/debian/control >"$root/DEBIAN/control"
(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
# Every release of dpkg reads gzip.
dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$dist" >/dev/null

archive --file "$dist/larder-$version.tgz" --directory charts larder

# In an unpacked source archive, the sources are everything but the build directory.
sources=$work/larder-$version
mkdir "$sources"
if [ -e .git ]; then
	git ls-files -z
else
	find . \( -name __pycache__ -o -samefile "$build" -o -samefile "$dist/.." -a ! -name . \) -prune -o ! -type d -printf '%P\0' | sort -z
fi | xargs -0 cp --parents --no-dereference --preserve=mode --target-directory "$sources"
# Programs that are built from the archive print its commit, as they do after `git archive`.
[ ! -e .git ] || sed -i "s/[$]Format:%H[$]/$(git rev-parse HEAD)/" "$sources/mk/commit.sh"
archive --file "$dist/larder-$version-source.tar.gz" --directory "$work" "larder-$version"

cd "$dist"
sha256sum larder* >SHA256SUMS
printf '%s\n' "$dist"/*
