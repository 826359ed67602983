#!/bin/sh
# For go:generate: copies what follows the directive into the file $1, in another package.
# Released types must stay declared in their public package, which the internal package
# that fills them cannot import.
set -e
{
	printf '// Code generated from %s/%s. DO NOT EDIT.\n\n' "$GOPACKAGE" "$GOFILE"
	echo "package $(basename "$(dirname "$1")")"
	sed "1,${GOLINE}d" "$GOFILE"
} >"$1"
