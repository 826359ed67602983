package storage

import (
	"fmt"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
)

const manifestName = "partition-manifest"

func readManifest(fs vfs.FS, dir string) (statefile.Manifest, error) {
	b, err := readState(statefile.ManifestFile, fs, dir+"/"+manifestName)
	if err != nil {
		return statefile.Manifest{}, err
	}
	m, err := statefile.DecodeManifest(b)
	if err != nil {
		return m, fmt.Errorf("%s/%s: %w", dir, manifestName, err)
	}
	return m, nil
}

func writeManifest(fs vfs.FS, dir string, m statefile.Manifest) error {
	return writeState(statefile.ManifestFile, fs, dir+"/"+manifestName, m.Encode())
}
