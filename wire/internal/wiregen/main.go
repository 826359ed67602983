package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Paths from the root of the module.
const (
	wireDir    = "wire"
	tableFile  = "wire/apis_gen.go"
	codecFile  = "wire/codec_gen.go"
	manualFile = "docs/reference/protocol.md"

	peerDir       = "wire/peer"
	peerCodecFile = peerDir + "/codec_gen.go"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: wiregen MODULE_ROOT")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "wiregen:", err)
		os.Exit(1)
	}
}

func run(root string) error {
	files, err := generate(os.DirFS(root))
	if err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generate returns the content of each output file by its path.
func generate(root fs.FS) (map[string][]byte, error) {
	s, err := load(root)
	if err != nil {
		return nil, err
	}
	page, err := fs.ReadFile(root, manualFile)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	if files[peerCodecFile], err = writePeerCodecs(s); err != nil {
		return nil, fmt.Errorf("%s: %w", peerCodecFile, err)
	}
	if files[tableFile], err = writeTable(s); err != nil {
		return nil, fmt.Errorf("%s: %w", tableFile, err)
	}
	if files[codecFile], err = writeCodecs(s); err != nil {
		return nil, fmt.Errorf("%s: %w", codecFile, err)
	}
	if files[manualFile], err = writeManual(s, string(page)); err != nil {
		return nil, fmt.Errorf("%s: %w", manualFile, err)
	}
	return files, nil
}
