#!/usr/bin/env bash
# Builds static Linux archives, Debian and RPM packages, and SHA256SUMS. Needs Go and dpkg-deb, and for the RPMs rpmbuild.
#
#   deploy/release.sh [--sign KEY] OUTPUT_DIR [ARCH...]      default: amd64 arm64
#
# --sign signs the RPMs with a key of your GnuPG keyring, and adds its public key. It needs gpg and rpmsign.
set -euo pipefail
umask 022
fail() {
	echo "release.sh: $1" >&2
	exit 1
}
usage="usage: deploy/release.sh [--sign KEY] OUTPUT_DIR [ARCH...]"
key=
if [[ ${1:-} == --sign ]]; then
	key=${2:?$usage}
	shift 2
	for tool in rpmbuild rpmsign gpg; do command -v $tool >/dev/null || fail "--sign needs $tool"; done
	gpg --list-secret-keys -- "$key" >/dev/null || fail "GnuPG has no secret key '$key'"
fi
(($#)) || fail "$usage"
for arg; do [[ $arg != -* ]] || fail "$usage"; done
mkdir -p "$1"
out=$(realpath "$1")
shift
(($#)) || set -- amd64 arm64
cd "$(dirname "$0")/.."
# Asking a binary would compile the module once more, for this machine.
version=$(sed -n 's/^func Version() string { return "\(.*\)" }$/\1/p' internal/base/build/build.go)
[[ $version ]] || fail "internal/base/build/build.go names no version"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

archive() { # ARCH
	local name=teralog-$version-linux-$1
	mkdir "$work/$name"
	cp -r "$work/teralog" ./*.md LICENSE docs deploy "$work/$name"
	tar -C "$work" --sort=name --owner=0 --group=0 --exclude=deploy/test -czf "$out/$name.tar.gz" "$name"
}

tree() { # FOLDER UNIT_FOLDER
	local root=$1
	install -D "$work/teralog" "$root/usr/bin/teralog"
	install -D -m 0640 deploy/teralog.conf "$root/etc/teralog/teralog.conf"
	install -D -m 0644 deploy/systemd/sysctl.conf "$root/usr/lib/sysctl.d/90-teralog.conf"
	install -D -m 0644 deploy/systemd/teralog.service "$root/$2/teralog.service"
	sed -i 's|/usr/local/bin/|/usr/bin/|' "$root/$2/teralog.service"
	install -D -m 0644 LICENSE "$root/usr/share/doc/teralog/copyright"
	cp -r ./*.md docs deploy/ansible deploy/grafana deploy/prometheus "$root/usr/share/doc/teralog"
}

deb() { # ARCH
	local root=$work/deb-$1
	tree "$root" lib/systemd/system
	cp -r deploy/debian "$root/DEBIAN"
	chmod 0755 "$root/DEBIAN" "$root"/DEBIAN/p*
	printf 'Version: %s\nArchitecture: %s\n' "$version" "$1" >>"$root/DEBIAN/control"
	dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$out/teralog_${version}_$1.deb" >/dev/null
}

rpm() { # ARCH
	local target=${1/amd64/x86_64}
	tree "$work/rpm-$1" usr/lib/systemd/system
	rpmbuild --quiet -bb --target "${target/arm64/aarch64}" --define "version $version" --define "tree $work/rpm-$1" --define "_topdir $work/rpmbuild" \
		--define "_rpmdir $out" --define '_rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm' --define '_binary_payload w6.gzdio' deploy/rpm/teralog.spec
}

for arch; do
	# -w leaves out the data for debuggers. Stack traces and profiles use other tables, and perf the symbols, which stay.
	CGO_ENABLED=0 GOOS=linux GOARCH=$arch go build -buildvcs=true -trimpath -gcflags=all=-dwarf=false -ldflags=-w -o "$work/teralog" .
	archive "$arch"
	deb "$arch"
	if command -v rpmbuild >/dev/null; then rpm "$arch"; else echo "no RPM is built without rpmbuild" >&2; fi
done
if [[ $key ]]; then
	deploy/rpm/sign.sh "$key" "$out/teralog-$version-key.asc" "$out/teralog-$version"-*.rpm
elif command -v rpmbuild >/dev/null; then
	echo "the RPMs are not signed, which RPM 6 requires by default; see --sign" >&2
fi
cd "$out"
sha256sum teralog?"$version"[-_]* | tee SHA256SUMS
