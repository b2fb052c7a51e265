# Packs the finished tree of build.sh. Its libraries are private, so they are neither required nor provided.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio
%global _binary_filedigest_algorithm 8
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: larder
Version: @VERSION@
Release: 1
Summary: Distributed data cache for object stores
License: Apache-2.0, and those in /usr/share/doc/larder/licenses
Packager: @MAINTAINER@
AutoReqProv: no
Requires: ca-certificates, util-linux
Requires(post): /usr/sbin/useradd

%description
Larder mounts S3, Google Cloud Storage, Azure, HDFS, Hugging Face repositories,
OCI registries, web servers and directories as a file system, and caches their
data on the disks and in the memory of one or many machines.

%install
cp -a "%{tree}/." "%{buildroot}"

%post
getent passwd larder >/dev/null || useradd --system --user-group --home-dir /nonexistent --shell /usr/sbin/nologin larder
[ ! -d /run/systemd/system ] || systemctl daemon-reload
# Up to 0.6.0, every user could use a mount whose Dataset has spec.access.
if [ "$1" -gt 1 ]; then
	for file in /etc/larder/*.env; do
		if grep -qs -e --mount "$file" && ! grep -q -e --allow-other "$file"; then
			echo "larder@$(basename "$file" .env).service: add --allow-other to $file if users other than root need its mounts"
		fi
	done
	[ ! -r /etc/fstab ] || awk '$1 !~ /^#/ && $3 == "larder" && $4 !~ /allow[-_]other/ {
		print "/etc/fstab:" NR ": add allow_other if users other than root need " $2 }' /etc/fstab
fi

%preun
# An upgrade stops nothing. State and caches are always kept.
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl stop 'larder@*.service' larder-operator.service larder-master.service

%files
%defattr(-,root,root,-)
%dir /etc/larder
/usr/bin/*
/usr/sbin/*
/usr/lib/larder
/usr/lib/systemd/system/*
/usr/libexec/larder
/usr/share/bash-completion/completions/*
/usr/share/doc/larder
/usr/share/man/*/*
