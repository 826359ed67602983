#!/usr/bin/env bash
# Builds deploy/Dockerfile without a registry, and copies the image's file system to
# the new directory ROOT. Needs root, Debian's apt, Go and buildah.
#
#   deploy/test/image.sh ROOT
#
# The base image is replaced by some of its Debian packages, and Go's image by the
# same with this machine's toolchain and caches.
set -euo pipefail
[[ -n ${ISOLATED:-} ]] || ISOLATED=1 exec unshare --mount bash "$0" "$@"
mkdir "${1:?usage: deploy/test/image.sh ROOT}"
root=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
mkdir -p "$work"/{source,base/usr/{bin,lib,lib64},base/tmp}
cd "$(dirname "$0")/../.."
go mod download
git ls-files -z | tar --null -T - -c | tar -x -C "$work/source"
toolchain=(-v "$(go env GOROOT):/usr/local/go:ro" -v "$(go env GOMODCACHE):/go/pkg/mod" -v "$(go env GOCACHE):/go/cache")
cd "$work"

apt-cache depends --recurse --important dash coreutils grep sed | grep '^[a-z]' | xargs apt-get -qq download
ln -s usr/bin usr/lib usr/lib64 base
for package in *.deb; do dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink --exclude ./usr/share -C base; done

# Buildah requires netavark, which conda-forge's package does not bring.
apt-get -qq download netavark
dpkg-deb -x netavark_*.deb helpers
export CONTAINERS_HELPER_BINARY_DIR=$work/helpers/usr/lib/podman

# Buildah keeps locks and caches there, wherever its images are.
for dir in /run /var/lib /var/cache /var/tmp; do mount -t tmpfs tmpfs $dir; done
echo '{"default": [{"type": "reject"}], "transports": {"containers-storage": {"": [{"type": "insecureAcceptAnything"}]}}}' >policy.json
buildah() { unshare --net buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"; }
options=(--signature-policy policy.json --isolation chroot --pull=never --ulimit nofile=4096:4096 --ulimit nproc=4096:4096)
build() { buildah build "${options[@]}" "$@"; }
cp /etc/ssl/certs/ca-certificates.crt .
cat >Bases <<END
FROM scratch AS base
COPY base /
ENV PATH=/usr/local/bin:/usr/bin
FROM base AS go
COPY ca-certificates.crt /etc/ssl/certs/
ENV PATH=/usr/local/go/bin:/usr/bin GOPATH=/go GOCACHE=/go/cache GOPROXY=off GOFLAGS="$(go env GOFLAGS)"
END
for stage in base go; do build -q -f Bases --target $stage -t local-$stage .; done
build -f source/deploy/Dockerfile --build-arg GO_IMAGE=local-go --build-arg BASE_IMAGE=local-base "${toolchain[@]}" -t teralog source

container=$(buildah from "${options[@]}" teralog)
cp -a "$(buildah mount "$container")/." "$root"
buildah run --isolation chroot "$container" sh -ec '[ "$(id -u)" = 10001 ]; touch writable; teralog version'
buildah run --isolation chroot "$container" sh -c 'timeout 10 teralog serve --data-dir data --listen 0.0.0.0:7400; [ $? = 78 ]' # as its CMD, without auth
echo "ok: the image is in $root"
