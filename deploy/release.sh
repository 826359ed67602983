#!/usr/bin/env bash
# Builds static Linux archives, Debian packages and SHA256SUMS. Needs Go and dpkg-deb.
#
#   deploy/release.sh OUTPUT_DIR [ARCH...]      default: amd64 arm64
set -euo pipefail
umask 022
mkdir -p "${1:?usage: deploy/release.sh OUTPUT_DIR [ARCH...]}"
out=$(realpath "$1")
shift
(($#)) || set -- amd64 arm64
cd "$(dirname "$0")/.."
# An untagged commit must sort after the packages of 0.1.0, which Go's pseudo-version does not.
version=$(go run -buildvcs=true . version | sed -E 's/^teralog ([^ ]+).*/\1/; s/^0\.0\.0-/0.1.0+/; s/^devel/0.1.0+0devel/; s/-/~/g')
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

archive() { # ARCH
	local name=teralog-$version-linux-$1
	mkdir "$work/$name"
	cp -r "$work/teralog" ./*.md LICENSE docs deploy "$work/$name"
	tar -C "$work" --sort=name --owner=0 --group=0 --exclude=deploy/test -czf "$out/$name.tar.gz" "$name"
}

package() { # ARCH
	local root=$work/deb-$1
	install -D "$work/teralog" "$root/usr/bin/teralog"
	install -D -m 0640 deploy/teralog.conf "$root/etc/teralog/teralog.conf"
	install -D -m 0644 deploy/systemd/sysctl.conf "$root/usr/lib/sysctl.d/90-teralog.conf"
	install -D -m 0644 deploy/systemd/teralog.service "$root/lib/systemd/system/teralog.service"
	sed -i 's|/usr/local/bin/|/usr/bin/|' "$root/lib/systemd/system/teralog.service"
	install -D -m 0644 LICENSE "$root/usr/share/doc/teralog/copyright"
	cp -r ./*.md docs deploy/grafana deploy/prometheus "$root/usr/share/doc/teralog"
	cp -r deploy/debian "$root/DEBIAN"
	chmod 0755 "$root/DEBIAN" "$root"/DEBIAN/p*
	printf 'Version: %s\nArchitecture: %s\n' "$version" "$1" >>"$root/DEBIAN/control"
	dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$out/teralog_${version}_$1.deb" >/dev/null
}

for arch; do
	CGO_ENABLED=0 GOOS=linux GOARCH=$arch go build -buildvcs=true -trimpath -o "$work/teralog" .
	archive "$arch"
	package "$arch"
done
cd "$out"
sha256sum teralog?"$version"[-_]* | tee SHA256SUMS
